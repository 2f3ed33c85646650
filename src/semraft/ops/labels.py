"""Segments of a label map: their ids and their largest connected components."""

import numpy as np
import torch
from jaxtyping import Int32, Int64
from torch import Tensor

from semraft.ops.classes import THINGS
from semraft.ops.kernels.cpu.segments_numba import first_pixels
from semraft.sample import IGNORE_LABEL

INSTANCE_STEP = 256
"""A segment id is class + INSTANCE_STEP * instance, so the class is the id modulo this value."""


def segment_ids(
    labels: Int64[Tensor, "B H W"], instances: Int64[Tensor, "B H W"] | None = None
) -> Int64[Tensor, "B H W"]:
    """Return each pixel's segment id: its class, combined with its instance for countable objects.

    Two neighboring pixels belong to one segment if their ids are equal and not `IGNORE_LABEL`. Instances are
    ignored for "stuff" classes, and the ids equal the labels if `instances` is None.
    """
    if instances is None:
        return labels
    things = torch.isin(labels, torch.tensor(THINGS, device=labels.device))
    return labels + INSTANCE_STEP * torch.where(things, instances, 0)


def separate_own_classes(
    labels: Int64[Tensor, "B H W"], class_ids: Int64[Tensor, "B H W"] | None
) -> Int64[Tensor, "B H W"]:
    """Add a segment id to the common `labels` for each native class that has no common class.

    These ids equal `IGNORE_LABEL` modulo `INSTANCE_STEP`, so they form segments but have no meaning.
    """
    if class_ids is None:
        return labels
    is_own = (labels == IGNORE_LABEL) & (class_ids != IGNORE_LABEL)
    return labels + INSTANCE_STEP * torch.where(is_own, class_ids + 1, 0)


def unique_labels(labels: Int64[Tensor, "B H W"]) -> tuple[Int64[Tensor, " K"], Int64[Tensor, "B H W"]]:
    """Return the sorted ids that occur, except `IGNORE_LABEL`, and each pixel's index into them.

    Ignored pixels get index 0 and must be masked out by the caller.
    """
    ids = torch.unique(labels)
    ids = ids[ids != IGNORE_LABEL]
    indices = torch.searchsorted(ids, labels.contiguous()).clamp(max=max(len(ids) - 1, 0))
    return ids, torch.where(labels == IGNORE_LABEL, 0, indices)


def largest_segments(
    ids: Int64[np.ndarray, "H W"], min_pixels: int, max_segments: int
) -> tuple[Int32[np.ndarray, "H W"], Int64[np.ndarray, " S"]]:
    """Number the 4-connected segments by decreasing size. Return the map of numbers and each segment's id.

    A pixel gets -1 if it is ignored, if its segment has fewer than `min_pixels` pixels, or if its segment is
    not among the `max_segments` largest.
    """
    first = np.empty(ids.size, np.int32)
    first_pixels(ids, IGNORE_LABEL, first)
    areas = np.bincount(first, minlength=ids.size)
    large = np.flatnonzero((areas >= min_pixels) & (ids.ravel() != IGNORE_LABEL))
    kept = large[np.lexsort((large, ids.ravel()[large], -areas[large]))][:max_segments]
    number_at = np.full(ids.size, -1, np.int32)
    number_at[kept] = np.arange(len(kept))
    return number_at[first].reshape(ids.shape), ids.ravel()[kept].astype(np.int64)
