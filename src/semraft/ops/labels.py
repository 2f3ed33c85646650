"""Segments of a label map: their ids and their connected components."""

import torch
from jaxtyping import Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.classes import CLASSES, THINGS
from semraft.ops.constants import constant
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.cpu import segments_numba
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.sample import IGNORE_LABEL, ClassList

INSTANCE_STEP = 256
"""A segment id is class + INSTANCE_STEP * instance, so the class is the id modulo this value."""
SPARE_ROUNDS = 3
"""The rounds of `first_pixels_by_hooking` beyond the logarithm of the pixels, which a spiral needs."""


def segment_ids(
    labels: Int64[Tensor, "B H W"], instances: Int64[Tensor, "B H W"] | None = None
) -> Int64[Tensor, "B H W"]:
    """Return each pixel's segment id: its class, combined with its instance for countable objects.

    Two neighboring pixels belong to one segment if their ids are equal and not `IGNORE_LABEL`. Instances are
    ignored for "stuff" classes, and the ids equal the labels if `instances` is None.
    """
    if instances is None:
        return labels
    things = torch.isin(labels, constant(THINGS, labels.device))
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


def possible_segments(native: ClassList) -> tuple[int, ...]:
    """List the ids that `separate_own_classes` can return for labels with these native classes."""
    own = (IGNORE_LABEL + INSTANCE_STEP * (class_id + 1) for class_id in range(len(native)))
    return (*range(len(CLASSES)), *own)


def unique_labels(
    labels: Int64[Tensor, "B H W"], possible: tuple[int, ...] = ()
) -> tuple[Int64[Tensor, " K"], Int64[Tensor, "B H W"]]:
    """Return the sorted ids that occur, except `IGNORE_LABEL`, and each pixel's index into them.

    Ignored pixels get index 0 and must be masked out by the caller. A GPU returns all `possible` ids instead,
    if they are given, because the number of those that occur would have to be read from it.
    """
    if possible and (torch.compiler.is_compiling() or not labels.is_cpu):
        ids = constant(possible, labels.device)
    else:
        ids = torch.unique(labels)
        ids = ids[ids != IGNORE_LABEL]
    indices = torch.searchsorted(ids, labels.contiguous()).clamp(max=max(len(ids) - 1, 0))
    return ids, torch.where(labels == IGNORE_LABEL, 0, indices)


def first_pixels(ids: Int64[Tensor, "B H W"]) -> Int64[Tensor, "B N"]:
    """Return the row-major index of the first pixel of each pixel's 4-connected segment.

    Each ignored pixel is a segment of its own.
    """
    if not has_cpu_kernel(ids, (torch.int64,)) or is_edited(first_pixels_by_hooking):
        return first_pixels_by_hooking(ids)
    first = torch.empty_like(ids, dtype=torch.int32, memory_format=torch.contiguous_format).flatten(1)
    for image, of_image in zip(ids.contiguous().numpy(), first.numpy(), strict=True):
        segments_numba.first_pixels(image, IGNORE_LABEL, of_image)
    return first.long()


@has_fast_path
def first_pixels_by_hooking(ids: Int64[Tensor, "B H W"]) -> Int64[Tensor, "B N"]:
    """Compute `first_pixels` in a fixed number of rounds, which suits a GPU.

    This is FastSV (Zhang, Azad and Hu, 2020). Each round joins neighboring trees and halves their depth.
    """
    batch, height, width = ids.shape
    own = torch.arange(height * width, device=ids.device).expand(batch, -1)
    padded = F.pad(ids, (1, 1, 1, 1), value=IGNORE_LABEL)
    neighbors = [own]
    for down, right in ((-1, 0), (1, 0), (0, -1), (0, 1)):
        other = padded[:, 1 + down : 1 + down + height, 1 + right : 1 + right + width]
        is_joined = (other == ids) & (ids != IGNORE_LABEL)
        neighbors.append(own + is_joined.flatten(1) * (down * width + right))
    around = torch.cat(neighbors, dim=1)
    parent = own
    for _ in range((height * width).bit_length() + SPARE_ROUNDS):
        grandparent = parent.gather(1, parent)
        lowest = grandparent.gather(1, around).view(batch, len(neighbors), -1).amin(dim=1)
        # A pixel that has found nothing writes to itself, so that a GPU's threads do not queue at one root.
        parent = lowest.scatter_reduce(1, torch.where(lowest < grandparent, parent, own), lowest, "amin")
    return parent
