"""Render the large synthetic scenes of a study once, before its runs read them."""

import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from math import prod
from pathlib import Path
from typing import NamedTuple

from semraft.config import DataConfig, RunConfig, WorldConfig, changed
from semraft.data.sample_cache import WORLD_MEMORY_MB
from semraft.data.stored_scenes import folder_of, is_stored, render_files, store_scene
from semraft.data.synthetic.world import world_dataset
from semraft.runs.study_layout import STUDY, scenes_of
from semraft.sample import FlowDataset, Pair
from semraft.studies.preview import Stage
from semraft.studies.study import Study
from semraft.system.disks import format_bytes, free_disk_bytes
from semraft.system.limits import usable_cores, usable_memory
from semraft.system.notices import inform, option
from semraft.system.progress_bar import ProgressBar
from semraft.system.shared_state import recorded_warnings
from semraft.training import run_data

SAMPLE_BYTES_PX = 38
RENDERING_BYTES_PX = 200
"""The memory of a rendered scene, and an upper limit for the memory while it is rendered."""
SMALL_SET_MB = WORLD_MEMORY_MB / 8
"""A set of this size stays in the memory of each of eight loader workers, so it is not stored."""
WARM_UP_SIZE = 64, 64
DISK_MARGIN = 1.2
"""The factor by which the mean scene may be larger than the one that is measured."""


class MissingScene(NamedTuple):
    """A scene that a study's runs will read, and the folder that it belongs in."""

    folder: Path
    world: WorldConfig
    pair: Pair


class Rendering(NamedTuple):
    """The scenes that a study lacks, and what they cost."""

    scenes: list[MissingScene]
    disk_bytes: float
    core_s: float

    @property
    def threads(self) -> int:
        largest_px = max((prod(scene.world.size) for scene in self.scenes), default=1)
        fitting = usable_memory() / 2 / (RENDERING_BYTES_PX * largest_px)
        return int(max(1, min(usable_cores(), fitting)))


def plan_rendering(stages: Sequence[Stage]) -> Rendering:
    """Find the scenes that the pending runs lack, and render one of each world to measure their costs."""
    missing: dict[Path, dict[str, MissingScene]] = {}
    for stage in stages:
        for data in dict.fromkeys(stage.study.variants[job.variant].data for job in stage.pending):
            if is_worth_storing(stage.study, data):
                folder = folder_of(scenes_of(stages[-1].folder), data.world)
                for pair in _list_scenes(data):
                    if not is_stored(folder, pair):
                        missing.setdefault(folder, {})[pair.id] = MissingScene(folder, data.world, pair)
    disk_bytes = core_s = 0.0
    for scenes in missing.values():
        first = next(iter(scenes.values()))
        render_files(replace(first.world, size=WARM_UP_SIZE), first.pair)  # This loads the kernels.
        began_s = time.process_time()
        disk_bytes += len(scenes) * sum(map(len, render_files(first.world, first.pair).values()))
        core_s += len(scenes) * (time.process_time() - began_s)
    return Rendering([scene for scenes in missing.values() for scene in scenes.values()], disk_bytes, core_s)


def is_worth_storing(study: Study, data: DataConfig) -> bool:
    """Return whether a variant's scenes exceed the memory, and the study reads more of them than it has."""
    world = data.world
    count = min(world.scenes, data.train_pairs or world.scenes)
    sharing = [config for config in study.variants.values() if config.data.world == world]
    reads_per_seed = sum((config.optim.steps - config.start_step) * config.optim.batch for config in sharing)
    is_large = count * prod(world.size) * SAMPLE_BYTES_PX / 1e6 > SMALL_SET_MB
    return "world" in data.training_sets and is_large and len(study.seeds) * reads_per_seed > count


def with_few_scenes(study: Study, config: RunConfig, count: int, scratch: Path) -> tuple[RunConfig, float]:
    """Limit a trial to a few scenes if its run renders each only once, or reads it from the study's folder.

    Returns:
        The configuration, and the seconds for which the run renders before it has the trial's pace.
    """
    data = config.data
    scenes = min(data.world.scenes, data.train_pairs or data.world.scenes)
    is_stored_set = is_worth_storing(study, data)
    has_repeats = (config.optim.steps - config.start_step) * config.optim.batch > scenes
    if "world" not in data.training_sets or not (is_stored_set or has_repeats):
        return config, 0.0
    few = changed(config, data={"world": {"scenes": min(count, scenes)}})
    pairs = list(_list_scenes(few.data, count))
    if is_stored_set:
        scratch.mkdir(exist_ok=True)
        (scratch / STUDY).touch()  # A run finds its scenes beside this file.
        folder = folder_of(scenes_of(scratch), data.world)
        for pair in pairs:
            if not is_stored(folder, pair):
                store_scene(folder, data.world, pair)
        return few, 0.0
    render_files(replace(data.world, size=WARM_UP_SIZE), pairs[0])  # This loads the kernels.
    began_s = time.monotonic()
    for pair in pairs:
        world_dataset.render(data.world, pair)
    return few, scenes * (time.monotonic() - began_s) / len(pairs)


def _list_scenes(data: DataConfig, most: int | None = None) -> Iterator[Pair]:
    """Yield the scenes of a variant's training and validation, or the first `most` of each set."""
    draws: list[tuple[FlowDataset, Iterable[int]]] = []
    # The checks of the study and its runs report what is wrong with its other datasets.
    with suppress(ValueError, OSError), recorded_warnings():
        draws += [(dataset, range(len(dataset))) for dataset in run_data.training_data(data)[0]]
        draws += run_data.validation_data(data)[0].values()
    for dataset, indices in draws:
        if dataset.name == "world":
            # A run identifies a dataset by its first pair.
            yield from (dataset.pairs[index] for index in (0, *islice(indices, most)))


def require_disk_space(rendering: Rendering, folder: Path) -> None:
    """Raise a ValueError if the disk of a study's folder cannot hold its scenes."""
    needed_bytes, free_bytes = DISK_MARGIN * rendering.disk_bytes, free_disk_bytes(folder)
    if needed_bytes > free_bytes:
        raise ValueError(
            f"the study's {len(rendering.scenes)} rendered scenes need {format_bytes(needed_bytes)}, but the "
            f"disk of {folder} has {format_bytes(free_bytes)} free: free some space, or choose another "
            f"{option('out')}"
        )


def render_scenes(rendering: Rendering) -> None:
    """Render and store the scenes in parallel. An interruption loses only the unfinished ones."""
    if not (scenes := rendering.scenes):
        return
    inform(
        f"rendering {len(scenes)} scenes once for all runs, which takes {format_bytes(rendering.disk_bytes)} "
        f"in {scenes[0].folder.parent}"
    )
    pool = ThreadPoolExecutor(rendering.threads)  # The renderer and the compression release the GIL.
    try:
        stored = pool.map(lambda scene: store_scene(scene.folder, scene.world, scene.pair), scenes)
        for _ in ProgressBar(stored, "rendering", total=len(scenes), unit="scene"):
            pass
    finally:
        pool.shutdown(cancel_futures=True)
