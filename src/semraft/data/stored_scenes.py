"""Scenes of the dataset `world` that are rendered once, and kept as the files of a pack.

    FOLDER/SETTINGS-CODE/SPLIT/SCENE.ROLE.pack

The two digests stand for the world's settings and for the renderer's source. There is no manifest, because
the settings list the scenes. A dataset keeps its pairs, so a run does not depend on which scenes are stored.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from semraft.config import WorldConfig
from semraft.data.datasets.pairs import SamplePart, read_whole
from semraft.data.files.packed import read_packed_part
from semraft.data.files.packed_arrays import to_bytes
from semraft.data.files.packed_pairs import arrays_by_role
from semraft.data.synthetic.world import world_dataset
from semraft.ops.kernels.cache_stamps import digest_imports
from semraft.sample import Choose, DamagedFile, FlowDataset, Pair
from semraft.storage.atomic import write_bytes
from semraft.system.files import remove_folder
from semraft.system.notices import warn

WRITTEN_ROLES = ("image1", "image2", "flow")
"""The files of a scene in the order of writing. The last one shows that the scene is complete."""


def folder_of(scenes: Path, world: WorldConfig) -> Path:
    """Return the subfolder of `scenes` for a world. The number of its scenes changes none of them."""
    settings = hashlib.sha256(repr(replace(world, scenes=1)).encode()).hexdigest()
    return scenes / f"{settings[:8]}-{digest_imports(world_dataset.__name__)[:8]}"


def remove_other_scenes(scenes: Path, worlds: Iterable[WorldConfig]) -> None:
    """Delete the scenes of all other worlds, and those that other code has rendered."""
    if stored := set(scenes.glob("-".join(["[0-9a-f]" * 8] * 2))):
        for folder in stored - {folder_of(scenes, world) for world in worlds}:
            remove_folder(folder)


def is_stored(folder: Path, pair: Pair) -> bool:
    """Return whether all files of a scene have been written."""
    return _files_of(folder, pair)[WRITTEN_ROLES[-1]].exists()


def render_files(world: WorldConfig, pair: Pair) -> dict[str, bytes]:
    """Render a scene, and return the content of its files by their roles."""
    sample = world_dataset.render(world, pair)
    height, width = sample.valid.shape
    arrays = arrays_by_role(pair, sample, copies_files=False)
    return {role: to_bytes((height, width), arrays[role]) for role in WRITTEN_ROLES}


def store_scene(folder: Path, world: WorldConfig, pair: Pair) -> None:
    """Render a scene and write its files, each atomically."""
    files = _files_of(folder, pair)
    for role, content in render_files(world, pair).items():
        files[role].parent.mkdir(parents=True, exist_ok=True)
        write_bytes(files[role], content)


def with_stored_scenes(dataset: FlowDataset, world: WorldConfig, scenes: Path | None) -> FlowDataset:
    """Let the world read the scenes that are stored in `scenes`. Any other dataset is returned unchanged."""
    if dataset.name != "world" or scenes is None or not (folder := folder_of(scenes, world)).is_dir():
        return dataset
    read_window = partial(_read_window, folder, dataset, world.size)
    return replace(dataset, read=partial(read_whole, read_window), read_window=read_window)


def _read_window(
    folder: Path, rendered: FlowDataset, size: tuple[int, int], pair: Pair, choose: Choose
) -> SamplePart:
    window = choose(size)  # It draws random numbers, so it may be called only once.
    if is_stored(folder, pair):
        stored = replace(pair, files=_files_of(folder, pair))
        try:
            return read_packed_part(rendered.name, frozenset(), rendered.provides, stored, lambda _: window)
        except DamagedFile, OSError:
            _report_corrupt(folder)
    return rendered.read(pair).part(window), size


@cache
def _report_corrupt(folder: Path) -> None:
    warn(f"a scene in {folder} cannot be read, so it is rendered for each use: delete that folder")


def _files_of(folder: Path, pair: Pair) -> dict[str, Path]:
    return {role: folder / f"{pair.id}.{role}.pack" for role in WRITTEN_ROLES}
