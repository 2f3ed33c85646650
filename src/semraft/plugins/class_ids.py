"""Class ids that a plugin's dataset has left behind while it changed the other fields of a sample."""

from contextlib import suppress
from dataclasses import replace

from semraft.data.labels.stale_ids import has_stale_ids
from semraft.ops.class_lists import has_other_ids
from semraft.sample import ClassList, DamagedFile, FlowDataset, FlowSample
from semraft.system.notices import warn


def without_stale_ids(sample: FlowSample, classes: ClassList, dataset: str) -> FlowSample:
    """Remove a sample's class ids if they do not fit its images or its common labels, as after a crop."""
    if not has_stale_ids(sample, classes):
        return sample
    if has_other_ids(classes):
        warn(
            f"dataset {dataset!r} has only the common classes, because its class ids do not fit its labels: "
            "transform class_ids1 and class_ids2 like labels1 and labels2"
        )
    return sample.without_class_ids()


def without_unused_classes(dataset: FlowDataset) -> FlowDataset:
    """Remove a dataset's list of classes if its first sample has labels but no class ids."""
    if dataset.classes and dataset.pairs:
        with suppress(DamagedFile, OSError):  # Whoever needs the sample reports this.
            sample = dataset.read(dataset.pairs[0])
            if sample.labels1 is not None and sample.class_ids1 is None:
                return replace(dataset, classes=())
    return dataset
