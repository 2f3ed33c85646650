"""A predictor that reads existing flow files, which are matched to pairs by the name of the first frame."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from jaxtyping import Float32

from semraft.config.formats import FORMATS
from semraft.data.describe.kinds import FLOW_SUFFIXES
from semraft.data.file_names import FrameNames, files_in
from semraft.data.files import png
from semraft.data.files.formats import read_flow
from semraft.evaluation.evaluate import Predict
from semraft.evaluation.scene_names import SceneNames
from semraft.sample import FlowDataset, FlowSample, Pair, require_size
from semraft.storage.pack_layout import unpacked_name
from semraft.storage.paths import below_common_folder
from semraft.system.notices import option

SUFFIXES = (*FLOW_SUFFIXES, ".png")
"""If a folder holds several kinds of flow files, as `semraft predict` writes them, the first kind is read."""
_ENDINGS = [Path(entry.ending) for entry in FORMATS.values()]
_OTHER_ARRAYS = tuple(ending.stem for ending in _ENDINGS if ending.suffix in FLOW_SUFFIXES)
"""What `semraft predict` adds to the names of arrays other than the forward flow, such as `_depth`."""


def flow_files(
    folder: Path, dataset: FlowDataset, indices: Sequence[int], other_pairs: Sequence[Pair] = ()
) -> Predict:
    """Return a predictor that reads one file per pair: .flo, .pfm, .npy, .npz, or .png in KITTI's encoding.

    A pixel that is invalid in its file becomes NaN and counts as an infinite error. `other_pairs` are
    the rest of the dataset, whose files the folder may hold too.

    Raises:
        ValueError: The folder does not exist, a pair has no file or several, or a file matches several pairs.
    """
    flag = option("flow", folder)
    if not folder.is_dir():
        raise ValueError(f"{flag}: no such folder")
    frames = {pair.id: _first_frame(pair) for pair in dataset.pairs}
    scenes = SceneNames([*frames.values(), *map(_first_frame, other_pairs)])
    _require_distinct_first_frames(flag, dataset, indices, frames)
    relative = below_common_folder(list(frames.values()), (frame.parent for frame in frames.values()))
    names = dict(zip(frames, relative, strict=True))
    flow_paths: dict[Path, Path] = {}
    stills = {pair.id for pair in dataset.pairs if pair.is_still}
    wanted = [dataset.pairs[index].id for index in indices if not dataset.pairs[index].is_still]
    for path, owners in _match_files(
        folder, dict(zip(relative, frames.values(), strict=True)), scenes
    ).items():
        if len(owners) > 1:
            raise ValueError(f"{flag}: {path} matches both {owners[0]} and {owners[1]}: add scene folders")
        for owner in owners:
            if owner in flow_paths:
                raise ValueError(
                    f"{flag}: {flow_paths[owner].relative_to(folder)} and {path} both match {owner}: give a "
                    "folder with one flow file for each pair"
                )
            flow_paths[owner] = folder / path
    if missing := [pair_id for pair_id in wanted if names[pair_id] not in flow_paths]:
        first = f"{missing[0]} ({frames[missing[0]]})"
        raise ValueError(f"{flag}: no flow for {len(missing)} of {len(wanted)} pairs, the first {first}")

    def predict(sample: FlowSample) -> list[Float32[np.ndarray, "H W 2"]]:
        if sample.id in stills:
            return [np.zeros_like(sample.flow)]
        path = flow_paths[names[sample.id]]
        flow, valid = read_flow(path, "kitti")
        flow[~valid] = np.nan
        require_size(path, flow.shape[:2], sample.valid.shape, f"frame 1 of {sample.id}")
        return [flow]

    return predict


def _first_frame(pair: Pair) -> Path:
    return unpacked_name(pair.files.get("image1", Path(pair.id))).absolute()


def _require_distinct_first_frames(
    flag: str, dataset: FlowDataset, indices: Sequence[int], frames: Mapping[str, Path]
) -> None:
    """Raise a ValueError if the first frame of a scored pair also starts a pair with another second frame."""
    pair_ids: dict[Path, dict[Path, str]] = defaultdict(dict)
    for pair in dataset.pairs:
        if not pair.is_still and "image2" in pair.files:
            pair_ids[frames[pair.id]][unpacked_name(pair.files["image2"])] = pair.id
    for pair in (dataset.pairs[index] for index in indices):
        sharing = pair_ids[frames[pair.id]].values()
        if len(sharing) > 1 and not pair.is_still:
            other = next(pair_id for pair_id in sharing if pair_id != pair.id)
            raise ValueError(
                f"{flag}: the pairs {pair.id} and {other} both start at {frames[pair.id]}, which names "
                "their flow file: score a dataset with one pair per first frame"
            )


def _match_files(folder: Path, frames: Mapping[Path, Path], scenes: SceneNames) -> dict[Path, list[Path]]:
    """Return the names of the frames that each flow file may belong to. `frames` maps names to paths.

    A file that names another scene of the dataset never belongs to a frame. If a frame has a file in the
    folder of its scene, neither do the files in the folders beside that one.
    """
    known = FrameNames(list(frames))
    owners = {
        path: [name for name in known.of(path) if not scenes.contradict(path, frames[name])]
        for path in _usable(folder)
    }
    scene_folders = {
        name: path.parent
        for path, names in owners.items()
        for name in names
        if path.parent.name and path.parent.name == frames[name].parent.name
    }

    def is_of_other_scene(path: Path, name: Path) -> bool:
        scene_folder = scene_folders.get(name, path.parent)
        return (
            scene_folder != path.parent
            and scene_folder.parent == path.parent.parent
            and bool(path.parent.name)
        )

    return {
        path: [name for name in names if not is_of_other_scene(path, name)] for path, names in owners.items()
    }


def _usable(folder: Path) -> list[Path]:
    """List a folder's flow files of one kind, without the other arrays that `semraft predict` writes."""
    paths = [path for path in files_in(folder) if not path.stem.endswith(_OTHER_ARRAYS)]
    for suffix in SUFFIXES:
        fitting = [path for path in paths if path.suffix.lower() == suffix]
        if suffix == ".png":
            fitting = [path for path in fitting if png.is_16_bit_rgb(folder / path)]
        if fitting:
            return fitting
    return []
