"""Label consistency losses: the flow should move each pixel to a pixel with the same label in frame 2."""

from functools import partial
from typing import Literal

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import SEGMENTS, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelValues, over_refinements
from semraft.ops.distance import distances_by_class, distances_to_others, signed_distances_by_class
from semraft.ops.labels import possible_segments, unique_labels
from semraft.ops.warp import warp, warp_channel
from semraft.sample import IGNORE_LABEL

RADIUS_PX = 16
"""The distance at which distances to a class or to its boundary are truncated, in pixels."""

type Measure = Literal["mismatch", "distance", "signed distance"]


@checked_loss
def label_warp(
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize flow that moves a pixel onto a different label in frame 2.

    The one-hot labels of frame 2 are sampled bilinearly at p + F(p). The loss is 1 minus the probability of
    the label that p has in frame 1, and ranges from 0 to 1. A pixel counts if it is in `mask` and not
    ignored, and its target lies inside the image and touches no ignored pixel.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        labels1: Class or instance ids (B, H, W) of frame 1.
        labels2: The corresponding ids of frame 2.
        mask: The pixels that count, usually those that are not occluded.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> labels1, labels2 = ((torch.arange(8) >= edge).long().expand(1, 6, 8) for edge in (3, 5))
        >>> semraft.losses.label_warp(torch.zeros(1, 2, 6, 8), labels1, labels2, torch.ones(1, 6, 8)).item()
        0.25
    """
    return _loss("mismatch", flows, labels1, labels2, mask, RADIUS_PX, gamma)


@checked_loss
def label_distance(
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    radius_px: int = RADIUS_PX,
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize the distance from a pixel's target to the nearest pixel with its label in frame 2.

    The distance is truncated at `radius_px` and divided by it, so the loss ranges from 0 to 1. Unlike
    `label_warp`, the loss has a gradient up to `radius_px` away from the label. The other arguments and the
    pixels that count are as for `label_warp`.

    Examples:
        >>> labels1, labels2 = ((torch.arange(8) >= edge).long().expand(1, 6, 8) for edge in (3, 5))
        >>> flow, mask = torch.zeros(1, 2, 6, 8), torch.ones(1, 6, 8)
        >>> semraft.losses.label_distance(flow, labels1, labels2, mask, radius_px=4).item()  # (2 + 1) / 4 / 8
        0.09375
    """
    return _loss("distance", flows, labels1, labels2, mask, radius_px, gamma)


@checked_loss
def signed_distance(
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    radius_px: int = RADIUS_PX,
    gamma: float | None = 0.8,
) -> Loss:
    """Penalize the change of a pixel's signed distance to its class boundary along the flow.

    The signed distance is positive inside the class. It is truncated at `radius_px` and divided by it, so the
    loss ranges from 0 to 2. The loss acts inside an object as well as at its boundary. The other arguments
    and the pixels that count are as for `label_warp`.

    Examples:
        >>> labels1, labels2 = ((torch.arange(8) >= edge).long().expand(1, 6, 8) for edge in (3, 5))
        >>> flow = torch.tensor([2.0, 0.0]).view(1, 2, 1, 1).expand(1, 2, 6, 8)  # The true motion.
        >>> semraft.losses.signed_distance(flow, labels1, labels2, torch.ones(1, 6, 8)).item()
        0.0
    """
    return _loss("signed distance", flows, labels1, labels2, mask, radius_px, gamma)


def _label_warp(inputs: TermInputs) -> Loss:
    return _term("mismatch", inputs, RADIUS_PX)


def _label_distance(inputs: TermInputs, *, radius_px: int = RADIUS_PX) -> Loss:
    return _term("distance", inputs, radius_px)


def _signed_distance(inputs: TermInputs, *, radius_px: int = RADIUS_PX) -> Loss:
    return _term("signed distance", inputs, radius_px)


def _term(measure: Measure, inputs: TermInputs, radius_px: int) -> Loss:
    batch = inputs.batch
    has_unknown_ids = inputs.config.boundary == "instance" or (
        batch.class_ids1 is not None and not batch.classes
    )
    possible = () if has_unknown_ids else possible_segments(batch.classes)
    return _loss(
        measure, inputs.flows, inputs.segments1, inputs.segments2, inputs.acting, radius_px, None, possible
    )


_matching_labels = partial(Term, needs=("labels1", "labels2"), place=SEGMENTS, mask="exact")

LABEL_WARP = _matching_labels(
    values=_label_warp,
    scalar="label_warp_loss",
    about="1 minus the probability of a pixel's class at its flow target",
    source="proposed as a next step by the original study",
)
LABEL_DISTANCE = _matching_labels(
    values=_label_distance,
    scalar="label_distance_loss",
    about="distance from a pixel's flow target to the nearest pixel of its class",
    source="label-warp with a gradient of longer range",
)
SIGNED_DISTANCE = _matching_labels(
    values=_signed_distance,
    scalar="signed_distance_loss",
    about="change of a pixel's signed distance to its class boundary along the flow",
    source="label-distance extended to the inside of a class",
)


def _loss(
    measure: Measure,
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    radius_px: int,
    gamma: float | None,
    possible: tuple[int, ...] = (),
) -> Loss:
    """Sample a per-class map of frame 2 at each target, and for signed distances subtract frame 1's."""
    classes, class_index1 = unique_labels(labels1, possible)
    values1: Tensor | None = None
    if measure == "mismatch":
        maps2 = (labels2[:, None] != classes[:, None, None]).float()
    elif measure == "distance":
        maps2 = distances_by_class(labels2, classes, radius_px) / radius_px
    else:
        maps2 = signed_distances_by_class(labels2, classes, radius_px) / radius_px
        # In frame 1 every pixel lies inside its class, so only the distance to other classes is needed.
        depth1 = distances_to_others(labels1, classes, radius_px) / radius_px
        values1 = (depth1.gather(1, class_index1[:, None]) if len(classes) else depth1).sum(dim=1)
    if not len(classes):  # All pixels are ignored, so the loss and its gradient are zero.
        maps2 = maps2.new_zeros(len(maps2), 1, *maps2.shape[2:])
    counted = mask & (classes[class_index1] == labels1) if len(classes) else torch.zeros_like(mask)
    ignored2 = (labels2 == IGNORE_LABEL)[:, None]

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        warped, seen = warp_channel(maps2.to(flows.dtype), class_index1, flows)
        with torch.no_grad():
            touches_ignored = warp(ignored2.to(flows.dtype), flows)[0].squeeze(2) > 0
        return warped if values1 is None else (warped - values1).abs(), counted & seen & ~touches_ignored

    return over_refinements(pixel_loss, flows, gamma)
