"""Loading of training batches from a mixture of datasets.

The pair, crop and colors of a training sample depend only on the seed and the sample number. Step s uses the
numbers from s * batch to (s + 1) * batch - 1. The training data therefore does not depend on the number of
workers or processes, or on resuming, and no random state needs to be saved.
"""

import dataclasses
import pickle
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypedDict

import numpy as np
import torch
from torch.utils.data import Dataset, get_worker_info

from semraft.config import DataConfig, OptimConfig
from semraft.data import shared_memory
from semraft.data.augment import Resize, augment, draw_window, hide_outside, resize
from semraft.data.block import Block, block_bytes, block_of, is_pinned_for
from semraft.data.chosen_fields import drop_unread
from semraft.data.compression import compress_randomly
from semraft.data.derived_occlusion import read_with_occlusion
from semraft.data.labels.native_classes import convert_labels
from semraft.data.loader_processes import load_items, make_loader
from semraft.data.mixture import REPLACEMENT, block_shares, sample_address
from semraft.data.sample_cache import WORLD_MEMORY_MB, keep_in_memory
from semraft.data.still_motion import move_still
from semraft.sample import (
    OPTIONAL_FIELDS,
    ClassList,
    DamagedFile,
    FlowBatch,
    FlowDataset,
    FlowSample,
    Pair,
    Window,
    WrongSize,
)
from semraft.sample.samples import CLASS_FIELDS, DERIVED_FIELDS
from semraft.storage.user_code import PluginError
from semraft.system.memory import SHARED_MEMORY
from semraft.system.notices import option, warn
from semraft.system.workers import PackedFunction, UnpackingFailed, are_forked

CPU = torch.device("cpu")
ATTEMPTS = 20
"""The number of pairs that are tried for one sample before corrupt files stop the run."""


class Skipped(TypedDict):
    """A line of skipped.jsonl: a corrupt pair that was replaced in a training sample."""

    sample_number: int
    dataset: str
    id: str
    path: str
    reason: str


class TrainingSample(NamedTuple):
    """A sample, and the corrupt pairs that were skipped while loading it."""

    sample: FlowSample
    skipped: tuple[Skipped, ...]


class TrainingBatch(NamedTuple):
    """A batch, and the corrupt pairs that were skipped while loading it."""

    batch: FlowBatch
    skipped: tuple[Skipped, ...]


def training_sample(
    number: int,
    seed: int,
    datasets: Sequence[FlowDataset],
    weights: Sequence[float],
    config: DataConfig,
    resized: Resize = resize,
) -> TrainingSample:
    """Read and augment training sample `number` of a run with `seed`.

    If `config.damaged` is "skip", a corrupt pair is listed in the result and replaced by another pair of the
    same dataset. The replacement depends only on the seed, the sample number and the attempt.

    Raises:
        DamagedFile: A pair is corrupt and `config.damaged` is "refuse", or `ATTEMPTS` pairs in a row are.
    """
    which, pair = sample_address(number, seed, [len(dataset) for dataset in datasets], weights)
    dataset = datasets[which]
    skipped: list[Skipped] = []
    while True:
        try:
            generator = np.random.default_rng([seed, number])
            sample = _augmented(dataset, dataset.pairs[pair], config, generator, resized)
        except DamagedFile as error:
            if config.damaged == "refuse" or len(skipped) == ATTEMPTS - 1:
                raise
            name, path = dataset.pairs[pair].id, str(error.path)
            skipped.append(
                Skipped(sample_number=number, dataset=dataset.name, id=name, path=path, reason=error.reason)
            )
            again = np.random.default_rng([seed, number, len(skipped), REPLACEMENT])
            pair = int(again.integers(len(dataset)))
        else:
            return TrainingSample(sample, tuple(skipped))


def _augmented(
    dataset: FlowDataset, pair: Pair, config: DataConfig, generator: np.random.Generator, resized: Resize
) -> FlowSample:
    """Read only the window of a pair that becomes the crop, and augment it."""
    drawn: list[Window] = []
    changes = config.augment_of(dataset.name)

    def choose(frame: tuple[int, int]) -> Window:
        if config.small_frames == "refuse" and (frame[0] < config.crop[0] or frame[1] < config.crop[1]):
            raise WrongSize(
                pair.files.get("image1", Path(pair.id)),
                f"is {frame[1]}x{frame[0]} (width x height), smaller than the crop of {config.crop[1]}x"
                f"{config.crop[0]}: pass {option('data.small_frames', 'enlarge')}, or start a new run with "
                f"a smaller {option('data.crop')}",
            )
        drawn.append(draw_window(frame, config.crop, changes, generator))
        return drawn[-1]

    if "occluded_by_flow" in dataset.provides:
        part, frame = read_with_occlusion(dataset, pair, choose)
    else:
        part, frame = dataset.read_part(pair, choose)
    part = drop_unread(part, pair)
    if not dataset.target_classes:
        part = part.without_class_ids()
    sample = augment(part, frame, drawn[-1], changes, config.crop, generator, resized, dataset.mirrored_ids)
    if changes.still_motion_px and (dataset.stills or pair.is_still):
        sample = hide_outside(move_still(sample, changes.still_motion_px, generator))
    sample = compress_randomly(sample, changes, generator)
    if dataset.hide is not None:
        sample = dataset.hide(sample)
    if dataset.target_classes:
        sample = convert_labels(sample, dataset.classes, dataset.target_classes)
    return sample


def training_batches(
    datasets: Sequence[FlowDataset],
    weights: Sequence[float],
    config: DataConfig,
    seed: int,
    optim: OptimConfig,
    first_step: int = 0,
    rank: int = 0,
    processes: int = 1,
    device: torch.device = CPU,
    resized: Resize = resize,
) -> Generator[TrainingBatch]:
    """Return the batches from `first_step` to the last step, prefetched by `config.workers` processes.

    Args:
        config: The data configuration, with `workers` resolved to a number.
        first_step: 0, or the number of steps that a resumed run has completed.
        rank: The index of this process among `processes`. It gets a contiguous part of every batch.
        resized: The function that resizes a sample to the crop.

    Raises:
        ValueError: The batch size is not a multiple of the number of processes, a dataset is empty, or a
            mixture weight is too small.
        DamagedFile: See `training_sample`. The error is the same with and without workers.
        ChildProcessError: A worker was killed, hangs, or cannot send its batch.
    """
    assert config.workers != "auto"
    if optim.batch % processes:
        raise ValueError(
            f"batch {optim.batch} cannot be divided among {processes} processes: use a multiple of it"
        )
    for dataset in datasets:
        if not len(dataset):
            raise ValueError(
                f"{dataset.name}: no usable pair in split {dataset.split!r}; check {option('data.root')}"
            )
    block_shares(tuple(weights))
    share = optim.batch // processes
    part = range(rank * share, (rank + 1) * share)
    workers = usable_workers(datasets, config, share)
    numbers = range(first_step, optim.steps)
    draws = _Draws(datasets, weights, seed, numbers, optim.batch, part)
    cache_mb = WORLD_MEMORY_MB / (processes * max(workers, 1))
    datasets = [
        keep_in_memory(dataset, cache_mb, partial(draws.pair_ids, index))
        if dataset.name == "world" and dataset.read_window is None  # Stored scenes are read by window.
        else dataset
        for index, dataset in enumerate(datasets)
    ]
    sample = partial(
        training_sample, seed=seed, datasets=datasets, weights=weights, config=config, resized=resized
    )
    steps = _Steps(sample, optim.batch, part, _common_fields(datasets))
    classes = datasets[0].target_classes
    if not workers or are_forked():
        return _load_batches(steps, numbers, workers, device, classes)
    try:
        packed = dataclasses.replace(steps, sample=PackedFunction(sample))
    except pickle.PicklingError as error:
        _warn_of_no_workers(error)
        return _load_batches(steps, numbers, 0, device, classes)
    return _load_with_fallback(
        _load_batches(packed, numbers, workers, device, classes), steps, numbers, device, classes
    )


def usable_workers(datasets: Sequence[FlowDataset], config: DataConfig, samples: int) -> int:
    """Return `config.workers`, or fewer if their batches of `samples` samples do not fit into /dev/shm."""
    assert config.workers != "auto"
    batch_bytes = block_bytes(samples, config.crop, _common_fields(datasets))
    return shared_memory.workers_that_fit(config.workers, batch_bytes)


def _common_fields(datasets: Sequence[FlowDataset]) -> tuple[str, ...]:
    """Return the optional fields that all datasets have, so that every batch supports the same losses."""
    names = OPTIONAL_FIELDS + DERIVED_FIELDS
    shared = tuple(name for name in names if all(name in dataset.provides for dataset in datasets))
    if all(dataset.target_classes for dataset in datasets):
        shared += tuple(CLASS_FIELDS[name] for name in shared if name in CLASS_FIELDS)
    return shared


class _Draws(NamedTuple):
    """The samples of one training process, which are the places `part` of the batch in each of `steps`."""

    datasets: Sequence[FlowDataset]
    weights: Sequence[float]
    seed: int
    steps: range
    batch: int
    part: range

    def pair_ids(self, which: int) -> Iterator[str]:
        """Yield the pairs of one dataset that the calling worker reads. Workers take the steps in turn."""
        worker = get_worker_info()
        lengths = [len(dataset) for dataset in self.datasets]
        for step in self.steps[worker.id :: worker.num_workers] if worker else self.steps:
            for place in self.part:
                dataset, pair = sample_address(step * self.batch + place, self.seed, lengths, self.weights)
                if dataset == which:
                    yield self.datasets[which].pairs[pair].id


class _Loaded(NamedTuple):
    """The part of a batch that a worker sends to one process, and the corrupt pairs that were skipped."""

    block: Block
    skipped: Sequence[Skipped]


_Result = _Loaded | DamagedFile | PluginError | OSError
"""A worker's result for one step. Errors are returned, because DataLoader would add a traceback to them."""


@dataclasses.dataclass(frozen=True)
class _Steps(Dataset[_Result]):
    """A dataset whose item s is this process's part of the batch of step s."""

    sample: Callable[[int], TrainingSample]
    batch: int
    part: range
    optional: tuple[str, ...]
    """The optional fields that are included in a batch."""

    def __getitem__(self, step: int) -> _Result:
        try:
            loaded = [self.sample(step * self.batch + place) for place in self.part]
        except (DamagedFile, PluginError, OSError) as error:
            return error
        skipped = [entry for _, skipped in loaded for entry in skipped]
        block = block_of([sample for sample, _ in loaded], self.optional)
        if get_worker_info() is not None:
            try:
                # The queue's own thread would do this otherwise, and would not know the remedy.
                block.content.share_memory_()  # type: ignore[no-untyped-call]
            except RuntimeError as error:
                reason = str(error).partition("\n")[0]
                return OSError(
                    f"a loader worker cannot put its batch into {SHARED_MEMORY} ({reason}): "
                    f"free some of it, {shared_memory.REMEDY}, or use {option('data.workers', 0)}"
                )
        return _Loaded(block, skipped)


def _load_with_fallback(
    of_workers: Generator[TrainingBatch],
    steps: _Steps,
    numbers: range,
    device: torch.device,
    classes: ClassList,
) -> Generator[TrainingBatch]:
    """Yield the batches of spawned workers. If one cannot unpack the datasets, load the rest here."""
    try:
        with closing(of_workers):
            for batch in of_workers:
                numbers = numbers[1:]
                yield batch
    except UnpackingFailed as error:
        _warn_of_no_workers(error)
    yield from _load_batches(steps, numbers, 0, device, classes)


def _warn_of_no_workers(error: Exception) -> None:
    warn(f"loading without workers, because the datasets cannot be sent to another process ({error})")


def _load_batches(
    steps: _Steps, numbers: range, workers: int, device: torch.device, classes: ClassList
) -> Generator[TrainingBatch]:
    """Return the batches of some steps. The workers start when the first batch is requested."""
    loader = make_loader(steps, numbers, workers, is_pinned_for(device))
    return _batches_on_device(loader, device, classes)


def _batches_on_device(
    loader: Iterable[_Result], device: torch.device, classes: ClassList
) -> Generator[TrainingBatch]:
    """Copy a loader's batches to a device and raise its errors. Closing the generator stops the workers."""
    with closing(load_items(loader)) as results:
        for loaded in results:
            if isinstance(loaded, DamagedFile | PluginError | OSError):
                raise loaded
            batch = dataclasses.replace(loaded.block.on(device), classes=classes)
            yield TrainingBatch(batch, tuple(loaded.skipped))
