"""Label consistency: the flow should lead a pixel to its own label in frame 2."""

from typing import Literal

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import SEGMENTS, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelValues, over_refinements
from semraft.ops.distance import distances_by_class, distances_to_others, signed_distances_by_class
from semraft.ops.labels import present
from semraft.ops.warp import warp, warp_channel
from semraft.sample import IGNORE_LABEL

RADIUS_PX = 16
"""R: truncation of distances to a class or its border."""


@checked_loss
def label_warp(
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """1 - the probability of S1(p) at p + F_t(p), in one-hot labels of frame 2 sampled bilinearly; 0 to 1.

    Labels may be classes or segment ids (`ops.labels`). A pixel counts if `mask` holds (it is visible), it is
    not ignored, and its match is in frame and touches no ignored pixel.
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
    """Distance of p + F_t(p) from the nearest pixel of S1(p) in frame 2, cut at R and divided by R; 0 to 1.

    `label_warp` with a slope that reaches R pixels far; the same pixels count.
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
    """Change of the signed distance to the class border: |phi2_c(p + F_t(p)) - phi1_c(p)| / R, c = S1(p).

    phi_c is the signed distance to the border of class c, positive inside, cut at R; the loss is 0 to 2. It
    acts inside an object as well as at its border. The same pixels count as in `label_warp`.
    """
    return _loss("signed distance", flows, labels1, labels2, mask, radius_px, gamma)


def _label_warp(inputs: TermInputs) -> Loss:
    return label_warp(inputs.flows, inputs.segments1, inputs.segments2, inputs.acting, gamma=None)


def _label_distance(inputs: TermInputs, *, radius_px: int = RADIUS_PX) -> Loss:
    return label_distance(inputs.flows, inputs.segments1, inputs.segments2, inputs.acting, radius_px, None)


def _signed_distance(inputs: TermInputs, *, radius_px: int = RADIUS_PX) -> Loss:
    return signed_distance(inputs.flows, inputs.segments1, inputs.segments2, inputs.acting, radius_px, None)


LABEL_WARP = Term(
    values=_label_warp,
    scalar="label_warp_loss",
    about="1 - probability of a pixel's own class at its match",
    source="the study's notes",
    needs=("labels1", "labels2"),
    place=SEGMENTS,
    mask="exact",
)
LABEL_DISTANCE = Term(
    values=_label_distance,
    scalar="label_distance_loss",
    about="distance of the flow's target from the nearest pixel of the own class",
    source="label-warp with a slope that reaches further",
    needs=("labels1", "labels2"),
    place=SEGMENTS,
    mask="exact",
)
SIGNED_DISTANCE = Term(
    values=_signed_distance,
    scalar="signed_distance_loss",
    about="change along the flow of a pixel's signed distance to the border of its class",
    source="label-distance that acts inside a class too",
    needs=("labels1", "labels2"),
    place=SEGMENTS,
    mask="exact",
)


def _loss(
    measure: Literal["mismatch", "distance", "signed distance"],
    flows: Flows,
    labels1: Int64[Tensor, "B H W"],
    labels2: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    radius_px: int,
    gamma: float | None,
) -> Loss:
    """The measure of a pixel's own class at its match; of signed distances, its change from frame 1."""
    classes, own = present(labels1)
    before: Tensor | None = None
    if measure == "mismatch":
        maps2 = (labels2[:, None] != classes[:, None, None]).float()
    elif measure == "distance":
        maps2 = distances_by_class(labels2, classes, radius_px) / radius_px
    else:
        maps2 = signed_distances_by_class(labels2, classes, radius_px) / radius_px
        # A pixel lies inside its own class: the distance to other classes is all that is read in frame 1.
        depth1 = distances_to_others(labels1, classes, radius_px) / radius_px
        before = (depth1.gather(1, own[:, None]) if len(classes) else depth1).sum(dim=1)
    if not len(classes):  # Every pixel is ignored: nothing counts, and the gradient is zero.
        maps2 = maps2.new_zeros(len(maps2), 1, *maps2.shape[2:])
    counted = mask & (labels1 != IGNORE_LABEL)
    ignored2 = (labels2 == IGNORE_LABEL)[:, None]

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        found, seen = warp_channel(maps2.to(flows.dtype), own, flows)
        with torch.no_grad():
            touches_ignored = warp(ignored2.to(flows.dtype), flows)[0].squeeze(2) > 0
        return found if before is None else (found - before).abs(), counted & seen & ~touches_ignored

    return over_refinements(pixel_loss, flows, gamma)
