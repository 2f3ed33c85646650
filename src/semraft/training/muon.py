"""Muon (Jordan et al. 2024): momentum whose update of each weight matrix is orthogonalized.

The gradient of a new head is dominated by a few directions, those that separate the frequent classes. Muon
gives all directions the same step, so rare classes are learned early. `torch.optim.Muon` rejects the weights
of convolutions.
"""

from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor

from semraft.models.heads import OUTPUT_LAYERS
from semraft.training.adamw import EagerAdamW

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


class AdamWWithMuon(EagerAdamW):
    """AdamW, except that Muon updates the parameter groups with the entry `muon`."""

    def add_param_group(self, param_group: dict[str, Any]) -> None:
        super().add_param_group(param_group)
        # The gradient scaler must skip a step that overflowed itself, instead of leaving it to fused AdamW.
        self._step_supports_amp_scaling = False

    @torch.no_grad()
    def step(self, closure: None = None) -> None:  # type: ignore[override]
        groups = self.param_groups
        self.param_groups = [group for group in groups if not group.get("muon")]
        try:
            super().step()
        finally:
            self.param_groups = groups
        for group in groups:
            for weight in group["params"] if group.get("muon") else ():
                if weight.grad is not None:
                    self._update(weight, weight.grad, group["lr"], group["weight_decay"])

    def _update(self, weight: Tensor, gradient: Tensor, rate: float, decay: float) -> None:
        state = self.state[weight]
        if not state:  # AdamW expects a step counter in each state that it loads.
            state.update(step=torch.zeros(()), exp_avg=torch.zeros_like(weight))
        state["step"] += 1
        state["exp_avg"].lerp_(gradient, 1 - MOMENTUM)
        direction = orthogonalize(gradient.lerp(state["exp_avg"], MOMENTUM).flatten(1))
        weight.mul_(1 - rate * decay)
        weight.sub_(direction.view_as(weight), alpha=rate * UPDATE_RMS * max(direction.shape) ** 0.5)
