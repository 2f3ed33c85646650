"""Removal of ground-truth flow from a dataset, for studies of what a network learns from labels only."""

import dataclasses
from collections.abc import Collection
from functools import partial
from typing import Any, Literal

import numpy as np

from semraft.data.subsets import limit_pairs
from semraft.runs.schema import condition_of
from semraft.sample import IGNORE_LABEL, OPTIONAL_FIELDS, FlowDataset, FlowSample, required
from semraft.system.notices import option


def hide_truth(
    dataset: FlowDataset,
    truth: Literal["all", "static"],
    truth_frac: float,
    draw_seed: int,
    no_truth_in: Collection[str] = (),
) -> FlowDataset:
    """Return a training dataset with part of its ground-truth flow removed.

    Images, labels and occlusion are unchanged. The flow is removed after augmentation (`FlowDataset.hide`),
    because the augmentation needs it to find the pixels that leave the crop. If anything is removed, the
    backward flow is dropped too, because no dataset marks the moving objects of frame 2.

    Args:
        truth: "static" removes the ground truth of moving objects, which the dataset must mark.
        truth_frac: The fraction of the pairs that keep their ground truth.
        draw_seed: The seed that selects these pairs.
        no_truth_in: The conditions, such as "night", whose pairs lose their ground truth.
    """
    if truth == "all" and truth_frac == 1 and not no_truth_in:
        return dataset
    if truth == "static" and "moving1" not in dataset.provides:
        raise ValueError(
            f"{option('data.truth', 'static')}: dataset {dataset.name!r} does not mark moving objects: train "
            "on world or virtual-kitti"
        )
    pairs = round(truth_frac * len(dataset))
    drawn = limit_pairs(dataset, pairs, draw_seed).pairs if pairs else ()
    with_truth = {pair.id for pair in drawn if condition_of(pair.id) not in no_truth_in}
    return dataclasses.replace(
        dataset,
        # A partial rather than a closure, because spawned loader workers receive it pickled.
        hide=partial(_without_truth, with_truth, truth),
        provides=dataset.provides - {"backward_flow", "backward_valid"},
    )


def pictures_only(dataset: FlowDataset) -> FlowDataset:
    """Return a training dataset with images only: no valid flow, no occlusion, and all labels ignored.

    It provides label fields even if it has no label files, so that the other datasets of a mixture keep their
    labels.
    """
    return dataclasses.replace(
        dataset, hide=_pictures_of, sparse=False, provides=frozenset({"labels1", "labels2"}), classes=()
    )


def _pictures_of(sample: FlowSample) -> FlowSample:
    sample = sample.without_class_ids()
    ignored = np.full(sample.valid.shape, IGNORE_LABEL, np.uint8)
    fields: dict[str, Any] = dict.fromkeys(OPTIONAL_FIELDS) | {"labels1": ignored, "labels2": ignored}
    flow, valid = np.zeros_like(sample.flow), np.zeros_like(sample.valid)
    return _limit_derived(dataclasses.replace(sample, flow=flow, valid=valid, sparse=False, **fields))


def _without_truth(with_truth: set[str], truth: Literal["all", "static"], sample: FlowSample) -> FlowSample:
    """Keep all, none or only the static part of a sample's ground-truth flow, and drop its backward flow."""
    known = np.full_like(sample.valid, sample.id in with_truth)
    if truth == "static":
        known &= ~required(sample.moving1)
    valid, noc = sample.valid & known, None if sample.valid_noc is None else sample.valid_noc & known
    flow = np.where(valid[..., None], sample.flow, np.float32(0))
    hidden = {"flow": flow, "valid": valid, "valid_noc": noc, "backward_flow": None, "backward_valid": None}
    return _limit_derived(dataclasses.replace(sample, **hidden))


def _limit_derived(sample: FlowSample) -> FlowSample:
    """Clear the derived occlusion where the flow was removed, because it would reveal that flow."""
    if sample.occluded_by_flow is None:
        return sample
    return dataclasses.replace(sample, occluded_by_flow=sample.occluded_by_flow & sample.valid)
