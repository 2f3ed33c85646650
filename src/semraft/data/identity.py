"""The identity of frames and pairs, which does not depend on the names that a dataset gives them.

Ids repeat between splits and datasets, and one file can have several ids. Only the files show whether two
entries are the same pair.
"""

import functools
import os
from collections.abc import Iterable
from pathlib import Path

from semraft.data.files.locate import fold_name
from semraft.runs.schema import TrainedScenes
from semraft.sample import FlowDataset, Pair
from semraft.sample.datasets import frame_files
from semraft.storage.hashes import digest_name
from semraft.storage.pack_layout import unpacked_name

type PairIdentity = tuple[str, ...]


class Identities:
    """Identifies frames and pairs. It lists each folder once, so it serves one comparison."""

    def __init__(self) -> None:
        self._resolve_folder = functools.cache(_resolve_folder)

    def of_frame(self, path: Path) -> str:
        """Return the real path of a file. A pack may store one frame several times, with other labels."""
        # Resolving every path would cost one `stat` call for each of its components.
        folder, links = self._resolve_folder(path.parent)
        if path.name in links:
            path = folder / path.readlink()
            folder, links = self._resolve_folder(path.parent)
        return os.path.realpath(path) if path.name in links else str(unpacked_name(folder / path.name))

    def of_pair(self, dataset: FlowDataset, pair: Pair) -> PairIdentity:
        """Identify a pair by its frames. The id counts too if one file holds several frames."""
        frames = tuple(map(self.of_frame, frame_files(pair)))
        if has_frame_files(pair):
            return frames
        return (*frames, pair.id) if frames else (dataset.name, dataset.split, pair.id)

    def of_first_frame(self, dataset: FlowDataset, pair: Pair) -> PairIdentity:
        """Identify the frame that has a pair's ground truth, or the pair if that frame has no file."""
        identity = self.of_pair(dataset, pair)
        return identity[:1] if has_frame_files(pair) else identity

    def of_datasets(self, datasets: Iterable[FlowDataset]) -> set[PairIdentity]:
        """Identify all pairs of some datasets."""
        return {self.of_pair(dataset, pair) for dataset in datasets for pair in dataset.pairs}


def has_frame_files(pair: Pair) -> bool:
    """Return whether each frame has a file of its own, by which pairs can share it."""
    frames = {"image1"} if pair.is_still else {"image1", "image2"}
    return len({pair.files[role] for role in frames & pair.files.keys()}) == len(frames)


def _resolve_folder(folder: Path) -> tuple[Path, set[str]]:
    """Return the real path of a folder and the names of the symbolic links in it."""
    try:
        with os.scandir(folder) as entries:
            links = {entry.name for entry in entries if entry.is_symlink()}
    except OSError:  # A folder may allow opening its files without allowing to list them.
        links = set()
    return Path(os.path.realpath(folder)), links


def scene_digests(record: TrainedScenes) -> set[str]:
    """Return the digests of the folded names of a run's scenes, whether it has recorded names or digests."""
    return {*record.get("scene_digests", ()), *(digest_name(fold_name(scene)) for scene in record["scenes"])}
