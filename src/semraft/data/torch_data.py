"""semraft's datasets in a plain `torch.utils.data.DataLoader`: batching, and augmentation as a transform."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np
import torch
from torch.utils.data._utils.collate import default_collate_fn_map

from semraft.config import AugmentConfig
from semraft.data.augment import augment, draw_window, is_mirrored, resize
from semraft.data.block import block_of
from semraft.data.checks.sample_checks import find_sample_fault
from semraft.data.compression import check_compression, compress_randomly
from semraft.data.labels.native_classes import count_id_pairs
from semraft.data.labels.sides import describe_unpaired, mirrored_ids, without_partner
from semraft.data.labels.stale_ids import has_stale_ids
from semraft.data.shared_memory import REMEDY
from semraft.ops.class_lists import has_own_classes
from semraft.sample import IGNORE_LABEL, FlowBatch, FlowDataset, FlowSample, Pair
from semraft.sample.samples import join_class_names, map_fields
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.notices import inform, warn

type Transform = Callable[[FlowSample], FlowSample]


def collate(samples: Sequence[FlowSample]) -> FlowBatch:
    """Stack samples of one size into a batch of tensors.

    Images become float32 (B, 3, H, W) in 0..255, flows float32 (B, 2, H, W), masks bool (B, H, W) and labels
    int64 (B, H, W). An optional field is None if any sample lacks it. A DataLoader without a `collate_fn`
    uses this function too.

    `class_ids1` and `class_ids2` are positions in the dataset's `classes`. They are None if the samples come
    from datasets with different classes, or if a sample's other fields were cropped or mirrored without them.

    Raises:
        ValueError: There is no sample, a sample is invalid, or the samples differ in size.

    Examples:
        >>> dataset = semraft.open_dataset("world", size=(64, 96))
        >>> semraft.collate([dataset[0], dataset[1]]).flow.shape
        torch.Size([2, 2, 64, 96])
    """
    if isinstance(samples, FlowSample) or not len(samples):
        raise ValueError("samples: expected a list of at least one FlowSample")
    for sample in samples:
        if fault := find_sample_fault(sample):
            raise ValueError(f"samples: {fault}")
        if sample.valid.shape != samples[0].valid.shape:
            raise ValueError(
                f"samples: {samples[0].id} has size {samples[0].valid.shape} and {sample.id} has size "
                f"{sample.valid.shape}; open the dataset with transform=semraft.Augment(crop), or use a "
                "batch size of 1"
            )
    samples = [_with_fitting_ids(sample) for sample in samples]
    if _have_different_tables(samples):
        samples = [sample.without_class_ids() for sample in samples]
    batch = block_of(samples).on(torch.device("cpu"))
    if torch.utils.data.get_worker_info() is None:
        return batch
    # If the worker's queue found the shared memory full, it would drop the batch, and the loader would hang.
    try:
        return map_fields(batch, torch.Tensor, torch.Tensor.share_memory_)
    except RuntimeError as error:
        raise RuntimeError(
            f"no shared memory for a batch ({error}): use fewer workers, or {REMEDY}"
        ) from error


def _have_different_tables(samples: Sequence[FlowSample]) -> bool:
    """Return whether the names of the classes, or else the labels, show that the samples' tables differ."""
    tables = {join_class_names(sample._class_names) for sample in samples}
    if len(tables - {""}) > 1:
        return True
    if all(tables) or all(sample.dataset == samples[0].dataset for sample in samples):
        return False
    # A sample that the user has built has no names, but one table gives each id only one common class.
    counts = [
        count_id_pairs(sample.labels1, sample.class_ids1, np.ones_like(sample.valid)) for sample in samples
    ]
    meanings = np.any(counts, axis=0)[:IGNORE_LABEL, :IGNORE_LABEL].sum(axis=0)
    return bool(meanings.max() > 1)


def _with_fitting_ids(sample: FlowSample) -> FlowSample:
    return sample.without_class_ids() if has_stale_ids(sample) else sample


# This is PyTorch's documented way to extend `default_collate`.
default_collate_fn_map[FlowSample] = lambda samples, collate_fn_map=None: collate(samples)


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class Augment:
    """The augmentation of `semraft train` as a transform: random resize, crop, flips, colors and erasing.

    Flow, masks and labels are transformed consistently with the images. As in torchvision, the random numbers
    come from PyTorch's global generator, which a DataLoader seeds for each worker and epoch.

    With `AugmentConfig(compression_probability=0.7)`, seven in ten crops also pass through a video encoder.

    Classes such as `left lane` and `right lane` are exchanged in a mirrored crop only if this is the
    `transform` of `open_dataset`, because a sample does not hold the names of its classes.

    Examples:
        >>> dataset = semraft.open_dataset("world", size=(96, 128), transform=semraft.Augment((64, 96)))
        >>> dataset[0].image1.shape
        (64, 96, 3)
    """

    crop: tuple[int, int]
    """Height and width of the result in pixels. Smaller images are enlarged."""
    config: AugmentConfig = field(default_factory=AugmentConfig)
    """The strength of each change. With `AugmentConfig(enabled=False)` only a random crop is taken."""

    def __post_init__(self) -> None:
        if np.shape(self.crop) != (2,) or min(self.crop) < 1:
            raise ValueError(f"crop is {self.crop}: expected (height, width) in pixels")
        check_compression(self.config)

    def __call__(self, sample: FlowSample) -> FlowSample:
        return self._augment_all_fields(_with_fitting_ids(sample))

    def _augment_all_fields(self, sample: FlowSample, mirrored: tuple[int, ...] | None = ()) -> FlowSample:
        rng = np.random.default_rng(int(torch.randint(2**62, (), device="cpu")))
        frame, crop = sample.valid.shape, (self.crop[0], self.crop[1])
        window = draw_window(frame, crop, self.config, rng)
        cropped = augment(sample.part(window), frame, window, self.config, crop, rng, resize, mirrored)
        return compress_randomly(cropped, self.config, rng)


def with_transform(dataset: FlowDataset, transform: Transform) -> FlowDataset:
    """Return a dataset that applies `transform` to every sample that it reads."""
    # Partials rather than closures, because spawned loader workers receive them pickled.
    if dataset.classes and type(transform) is Augment:
        if is_mirrored(transform.config) and (unpaired := without_partner(dataset.classes)):
            warn(f"{dataset.name}: {describe_unpaired(unpaired)}")
        read = partial(_read_augmented, dataset.read, transform, mirrored=mirrored_ids(dataset.classes))
        return replace(dataset, read=read, read_window=None)
    if has_own_classes(dataset.classes):
        inform(
            f"{dataset.name}: with this transform the samples have only the common classes; to keep "
            "class_ids1 and class_ids2, use semraft.Augment, or transform the samples after reading them"
        )
    return replace(
        dataset, read=partial(_read_transformed, dataset.read, transform), read_window=None, classes=()
    )


def is_augmented(dataset: FlowDataset) -> bool:
    """Return whether `with_transform` has given a dataset an `Augment`."""
    return isinstance(dataset.read, partial) and any(
        isinstance(argument, Augment) for argument in dataset.read.args
    )


def _read_augmented(
    read: Callable[[Pair], FlowSample], transform: Augment, pair: Pair, mirrored: tuple[int, ...] | None = ()
) -> FlowSample:
    return transform._augment_all_fields(read(pair), mirrored)


def _read_transformed(read: Callable[[Pair], FlowSample], transform: Transform, pair: Pair) -> FlowSample:
    # A transform that does not know the class ids would leave them misaligned with the images.
    return transform(read(pair).without_class_ids())
