"""The flow loss once more on the pixels of chosen classes, which are people and vehicles by default."""

import math
import reprlib
from collections.abc import Iterable, Mapping, Sequence
from numbers import Integral, Real
from typing import Any, Literal

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.config.class_names import ALL_THINGS
from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import Term, TermInputs
from semraft.losses.chosen_classes import class_weight_tables
from semraft.losses.flow_loss import pixel_losses, supervised_pixels, uses_mixture
from semraft.losses.reduction import Flows, Loss, at_least_float32, over_counts, refinement_sum
from semraft.ops.classes import THINGS
from semraft.ops.constants import constant
from semraft.sample import MAX_FLOW_PX, required, trusted_pixels

MIN_FRAC = 0.01
"""The divisor is at least this fraction of the supervised pixels, which limits the weight of one pixel."""


@checked_loss
def class_weight(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    labels1: Int64[Tensor, "B H W"],
    valid: Bool[Tensor, "B H W"],
    classes: Mapping[int, float] | Sequence[int] = THINGS,
    mixtures: Sequence[Tensor] | Tensor | None = None,
    min_frac: float = MIN_FRAC,
    gamma: float | None = 0.8,
    max_flow_px: float = MAX_FLOW_PX,
) -> Loss:
    """Compute the mean flow loss of the pixels of some classes. Add it to the flow loss with a weight.

    The mean is over these pixels alone, so the result does not depend on how much of the images they cover.
    If they are fewer than `min_frac` of the valid pixels, it shrinks in proportion, so that a few pixels
    cannot dominate a step. Without such pixels it is 0.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        flow_gt: The ground-truth flow (B, 2, H, W).
        labels1: The class ids of frame 1.
        valid: The pixels that have ground truth.
        classes: A list of the ids of the chosen classes, or `{id: weight}`. It is not a list with
            one weight per class. Default: 8 to 11, the people and vehicles among semraft's common classes.
            Labels with other ids, such as Cityscapes' train ids or `batch.class_ids1`, need this argument.
        mixtures: The mixtures as for `laplace_mixture`, whose loss then replaces the L1 error.
        min_frac: The smallest divisor, as a fraction of the valid pixels.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.
        max_flow_px: Ground truth that is at least this long, or not finite, is ignored.

    Examples:
        >>> labels = torch.tensor([[[0, 0], [0, 10]]])  # One pixel shows a car.
        >>> flow, flow_gt = torch.ones(1, 2, 2, 2), torch.zeros(1, 2, 2, 2)
        >>> semraft.losses.class_weight(flow, flow_gt, labels, torch.ones(1, 2, 2)).item()
        2.0
    """
    weights = torch.zeros_like(at_least_float32(flow_gt[:, 0]))
    for class_id, factor in _weights_by_id(classes).items():
        weights = weights.masked_fill(labels1 == class_id, factor)
    trusted = trusted_pixels(flow_gt, valid, max_flow_px)
    values = _weighted_means(flows, mixtures, flow_gt, weights * trusted, trusted, min_frac)
    return values if gamma is None else refinement_sum(values, gamma)


def _weights_by_id(classes: object) -> dict[int, Any]:
    """Convert the argument `classes`. A list with a repeated id gets a warning, as it may hold weights."""
    if isinstance(classes, Mapping):
        entries = list(classes.items())
    elif isinstance(classes, Iterable) and not isinstance(classes, Tensor):
        entries = [(class_id, 1.0) for class_id in classes]
    else:
        raise _wrong_classes(classes)
    weights: dict[int, Any] = {}
    for class_id, weight in entries:
        is_id = not isinstance(class_id, bool) and isinstance(class_id, Integral) and int(class_id) >= 0
        is_number = isinstance(weight, Real) or (isinstance(weight, Tensor) and not weight.ndim)
        if not (is_id and is_number and 0 <= weight < math.inf):
            raise _wrong_classes(classes)
        weights[int(class_id)] = weight
    if len(weights) < len(entries):
        raise ValueError(
            f"classes is {reprlib.repr(classes)}, which repeats an id: if these are the "
            "weights of the classes, pass {id: weight}, such as dict(enumerate(weights))"
        )
    return weights


def _wrong_classes(classes: object) -> ValueError:
    return ValueError(
        f"classes is {reprlib.repr(classes)}: expected a list of integer ids, or {{id: weight}} "
        "with integer ids and weights of 0 or more; for one weight per class, pass dict(enumerate(weights))"
    )


def _weighted_means(
    flows: Flows,
    mixtures: Sequence[Tensor] | Tensor | None,
    flow_gt: Float[Tensor, "B 2 H W"],
    weights: Float[Tensor, "B H W"],
    supervised: Bool[Tensor, "B H W"],
    min_frac: float,
    normalize: Literal["valid", "all"] = "valid",
) -> Float[Tensor, " T"]:
    """Average the weighted flow loss of each iteration over the pixels whose weight is not 0."""
    if not 0 < min_frac <= 1:
        raise ValueError(f"class-weight: min-frac is {min_frac}: expected a number above 0 and at most 1")
    chosen = weights > 0
    losses = pixel_losses(flows, mixtures, flow_gt, chosen)
    sums = torch.cat([torch.where(chosen, weights * some, 0).flatten(1).sum(dim=1) for some in losses])
    divided = torch.ones_like(supervised) if normalize == "all" else supervised
    counts = torch.stack([chosen.sum(), supervised.sum(), divided.sum()])
    per_chosen, per_supervised, per_divided = over_counts(sums.new_ones(3), counts, loss=sums).unbind()
    # The last factor keeps the ratio to a flow loss that is divided by all pixels.
    return sums * torch.minimum(per_chosen, per_supervised / min_frac) * (per_divided / per_supervised)


def _move_to_largest_errors(
    weights: Float[Tensor, "B H W"], errors_px: Float[Tensor, "B H W"]
) -> Float[Tensor, "B H W"]:
    """Rearrange each pair's weights, so that a larger error gets at least the weight of a smaller one."""
    order = errors_px.flatten(1).argsort(dim=1, stable=True)
    ascending = weights.flatten(1).sort(dim=1).values
    return torch.empty_like(ascending).scatter_(1, order, ascending).view_as(weights)


def _class_weight(inputs: TermInputs, *, classes: str = ALL_THINGS, min_frac: float = MIN_FRAC) -> Loss:
    batch, prediction = inputs.batch, inputs.prediction
    of_common, of_native = class_weight_tables(str(classes), batch.classes)
    weights = constant(of_common, batch.flow.device)[required(batch.labels1)]
    if batch.class_ids1 is not None:
        native = constant(of_native, batch.flow.device)[batch.class_ids1]
        weights = torch.where(native.isnan(), weights, native)
    supervised = supervised_pixels(batch, inputs.loss)
    weights = torch.where(supervised & inputs.acting, weights.nan_to_num(0), 0)
    if inputs.config.labels == "none":
        errors_px = (prediction.flow.detach() - batch.flow).abs().sum(dim=1)
        weights = _move_to_largest_errors(weights, torch.where(supervised & inputs.acting, errors_px, -1))
    mixtures = required(prediction.mixtures) if uses_mixture(prediction, inputs.loss) else None
    return _weighted_means(
        inputs.flows, mixtures, batch.flow, weights, supervised, min_frac, inputs.loss.normalize
    )


CLASS_WEIGHT = Term(
    values=_class_weight,
    scalar="class_weight_loss",
    about="the flow loss once more on people and vehicles, or on the classes that you name",
    source="semraft",
    needs=("labels1",),
    place=("mask", "labels"),
    has_fixed_mask=True,
    weights_flow_loss=True,
)
