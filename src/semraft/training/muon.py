"""Muon (Jordan et al. 2024): momentum whose update of each weight matrix is orthogonalized.

The gradient of a new head is dominated by a few directions, those that separate the frequent classes. Muon
gives all directions the same step, so rare classes are learned early. `torch.optim.Muon` rejects the weights
of convolutions.
"""

from collections.abc import Mapping
from typing import Any

import torch
from jaxtyping import Bool, Float
from torch import Tensor

from semraft.models.heads import OUTPUT_LAYERS

MOMENTUM = 0.9
ITERATIONS = 5
POLYNOMIAL = (3.4445, -4.775, 2.0315)
"""The coefficients of the Newton-Schulz iteration."""
UPDATE_RMS = 0.2
"""The root mean square of an update. It is typical of AdamW, so one learning rate suits both."""


def is_hidden_matrix(name: str, parameter: Tensor) -> bool:
    """Return whether Muon suits a parameter. It does not suit biases, norms and the output layers."""
    return parameter.ndim > 1 and not name.startswith(OUTPUT_LAYERS)


def orthogonalize(matrix: Float[Tensor, "M N"]) -> Float[Tensor, "M N"]:
    """Move the singular values of a matrix close to 1, and keep its singular vectors."""
    linear, cubic, quintic = POLYNOMIAL
    x: Tensor = matrix / matrix.norm().clamp(min=1e-12)
    for _ in range(ITERATIONS):
        gram = x @ x.T
        x = linear * x + (cubic * gram + quintic * gram @ gram) @ x
    return x


def update_with_muon(
    weight: Tensor,
    gradient: Tensor,
    state: dict[str, Tensor],
    group: Mapping[str, Any],
    is_skipped: Bool[Tensor, ""] | None,
) -> None:
    """Update a weight and its `state` in place, with the rate and the weight decay of its group."""
    rate, decay = group["lr"], group["weight_decay"]
    if not state:
        state.update(step=weight.new_zeros(()), exp_avg=torch.zeros_like(weight))
    momentum = state["exp_avg"].lerp(gradient, 1 - MOMENTUM)
    direction = orthogonalize(gradient.lerp(momentum, MOMENTUM).flatten(1))
    size = torch.as_tensor(-rate * UPDATE_RMS * max(direction.shape) ** 0.5).to(weight.dtype)
    moved = torch.addcmul(weight * (1 - rate * decay), direction.view_as(weight), size)
    updated = state["step"] + 1, momentum, moved
    for old, new in zip((state["step"], state["exp_avg"], weight), updated, strict=True):
        old.copy_(new if is_skipped is None else torch.where(is_skipped, old, new))
