"""The strata of a sample: the regions and classes on which its flow is scored."""

from functools import lru_cache

import cv2
import numpy as np
import torch

from semraft.evaluation.head_scores import CLASS_NAMES
from semraft.metrics import NATIVE_PREFIX, Record, is_reserved
from semraft.metrics.one_pass import measure_in_one_pass
from semraft.ops.class_lists import COMMON_LIST, find_class
from semraft.ops.occlusion import forward_backward, out_of_frame
from semraft.ops.warp import warp
from semraft.sample import IGNORE_LABEL, ClassList, Flow, FlowSample, Labels, Mask, NamedClass

BOUNDARY_PX = 5
"""The largest distance from a label boundary that belongs to the stratum `boundary`, in pixels."""


def measure_sample(flow: Flow, sample: FlowSample, classes: ClassList) -> tuple[Record, dict[str, Mask]]:
    """Measure a flow on all strata of a sample, given its `scored_classes`. Also return their masks."""
    if not classes:
        sample = sample.without_class_ids()
    masks = sample_masks(sample) if sample.valid.any() else {}
    record = measure_in_one_pass(
        flow,
        sample.flow,
        sample.valid,
        masks=masks,
        labels=sample.labels1,
        class_names=CLASS_NAMES,
        class_ids=sample.class_ids1,
        native_strata=native_strata(classes),
        with_invalid=sample.dataset == "viper",  # The original study scored these pixels against zero flow.
    )
    if sample.dataset == "kitti" and "moving" in record:  # The KITTI devkit's names for these strata.
        record |= {"foreground": record["moving"], "background": record["static"]}
    return record, masks


@lru_cache(maxsize=16)
def native_strata(classes: ClassList) -> tuple[str | None, ...]:
    """Name the stratum of each native class, or give None if the common class of that name stands for it."""
    return tuple(_name_stratum(entry, classes) for entry in classes)


def _name_stratum(entry: NamedClass, classes: ClassList) -> str | None:
    namesake = find_class(COMMON_LIST, entry.name)
    members = [] if namesake is None else [other for other in classes if other.common == namesake]
    if members == [entry]:
        return None
    return NATIVE_PREFIX + entry.name if members or is_reserved(entry.name) else entry.name


def sample_masks(sample: FlowSample) -> dict[str, Mask]:
    """Return the masks of the strata that a sample supports, named as in `semraft.metrics.STRATA`."""
    masks = place_masks(sample.labels1, sample.moving1, sample.class_ids1)
    occluded = derive_occlusion(sample) if sample.occluded1 is None else sample.occluded1
    if occluded is not None:
        masks["occluded"] = occluded
    if sample.valid_noc is not None:
        masks["noc"] = sample.valid_noc
    return masks


def place_masks(
    labels1: Labels | None, moving1: Mask | None, class_ids1: Labels | None = None
) -> dict[str, Mask]:
    """Return the masks of the strata `boundary` and `moving`, if the fields that they need are given.

    The boundaries are those that the losses see: between common classes, and around each class without one.
    """
    masks: dict[str, Mask] = {}
    if labels1 is not None:
        masks["boundary"] = _near_boundary(labels1, class_ids1)
    if moving1 is not None:
        masks["moving"] = moving1
    return masks


def derive_occlusion(sample: FlowSample) -> Mask | None:
    """Mark the pixels that leave the image or fail the forward-backward check of the ground truth.

    Returns None if the sample has no backward flow. A pixel whose backward flow is invalid cannot be checked
    and counts as visible.
    """
    if sample.backward_flow is None or sample.backward_valid is None:
        return None
    flow, backward = (
        torch.from_numpy(array).permute(2, 0, 1).unsqueeze(0) for array in (sample.flow, sample.backward_flow)
    )
    known, _ = warp(torch.from_numpy(sample.backward_valid)[None, None].float(), flow)
    covered = forward_backward(flow, backward) & (known[:, 0] > 0.999)
    occluded: Mask = (covered | out_of_frame(flow))[0].numpy()
    return occluded


def _near_boundary(labels: Labels, class_ids: Labels | None) -> Mask:
    """Mark the pixels whose `ops.distance.boundary_distance` is at most BOUNDARY_PX.

    Dilating the boundary's pixels with a disk is several times as fast as computing the distances.
    """
    is_known = labels != IGNORE_LABEL
    is_own = None
    if class_ids is not None:
        is_own = ~is_known & (class_ids != IGNORE_LABEL)
        is_known |= is_own
    boundary = np.zeros(labels.shape, bool)
    for first, second in ((np.s_[:, :-1], np.s_[:, 1:]), (np.s_[:-1, :], np.s_[1:, :])):
        differs = labels[first] != labels[second]
        if class_ids is not None and is_own is not None and is_own.any():
            differs |= is_own[first] & (class_ids[first] != class_ids[second])
        differs &= is_known[first] & is_known[second]
        boundary[first] |= differs
        boundary[second] |= differs
    squares = np.arange(-BOUNDARY_PX, BOUNDARY_PX + 1) ** 2
    disk = squares[:, None] + squares <= BOUNDARY_PX**2
    return cv2.dilate(boundary.view(np.uint8), disk.view(np.uint8)).view(bool)
