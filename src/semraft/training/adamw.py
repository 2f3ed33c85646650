"""The optimizer: torch's fused AdamW update, and Muon for the parameter groups that ask for it."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from jaxtyping import Bool
from torch import Tensor
from torch.optim.adamw import adamw

from semraft.training.muon import update_with_muon

BETAS = 0.9, 0.999
TORCH_SETTINGS = {"betas": BETAS, "amsgrad": False, "maximize": False, "decoupled_weight_decay": True}
"""The fixed settings, which `torch.optim.AdamW` expects in the groups of a state that it loads."""


class AdamW:
    """AdamW whose step a flag on the device can skip. Its groups and its state have torch's format.

    It does not derive from `torch.optim.Optimizer`, whose methods import the compiler, which takes as long as
    importing torch, and initialize CUDA even for weights on the CPU.

    Args:
        param_groups: Each group has `params`, `lr`, `eps` and `weight_decay`, and may have `muon`.
    """

    def __init__(self, param_groups: list[dict[str, Any]]) -> None:
        self.param_groups = param_groups
        self.state: defaultdict[Tensor, dict[str, Tensor]] = defaultdict(dict)
        self.is_fused = _can_fuse(self.weights)

    @property
    def weights(self) -> list[Tensor]:
        return [weight for group in self.param_groups for weight in group["params"]]

    def zero_grad(self) -> None:
        """Remove the gradients."""
        for weight in self.weights:
            weight.grad = None

    @torch.no_grad()
    def step(self, is_skipped: Bool[Tensor, ""] | None = None) -> None:
        """Update each weight that has a gradient, unless `is_skipped` is set."""
        if not self.is_fused:  # Only a CPU has an unfused step, so reading the flag does not wait.
            if is_skipped:
                return
            is_skipped = None
        for group in self.param_groups:
            gradients = {weight: weight.grad for weight in group["params"] if weight.grad is not None}
            if not group.get("muon"):
                self._update(group, gradients, is_skipped)
                continue
            for weight, gradient in gradients.items():
                update_with_muon(weight, gradient, self.state[weight], group, is_skipped)

    def _update(
        self, group: Mapping[str, Any], gradients: dict[Tensor, Tensor], is_skipped: Tensor | None
    ) -> None:
        states = [self.state[weight] for weight in gradients]
        for weight, state in zip(gradients, states, strict=True):
            if not state:
                state["step"] = weight.new_zeros((), dtype=torch.float32)
                state["exp_avg"] = torch.zeros_like(weight)
                state["exp_avg_sq"] = torch.zeros_like(weight)
            if weight.is_cpu:  # The CPU's fused kernel assumes one layout without checking it.
                gradients[weight] = with_strides_of(weight, gradients[weight])
                for name in ("exp_avg", "exp_avg_sq"):
                    state[name] = with_strides_of(weight, state[name])
        adamw(
            params=list(gradients),
            grads=list(gradients.values()),
            exp_avgs=[state["exp_avg"] for state in states],
            exp_avg_sqs=[state["exp_avg_sq"] for state in states],
            max_exp_avg_sqs=[],
            state_steps=[state["step"] for state in states],
            fused=self.is_fused,
            found_inf=None if is_skipped is None else is_skipped.float(),
            has_complex=any(weight.is_complex() for weight in gradients),
            amsgrad=False,
            beta1=BETAS[0],
            beta2=BETAS[1],
            lr=group["lr"],
            weight_decay=group["weight_decay"],
            eps=group["eps"],
            maximize=False,
        )

    def state_dict(self) -> dict[str, Any]:
        """Return the groups and the moments, with each weight replaced by its position."""
        positions = {weight: position for position, weight in enumerate(self.weights)}
        groups = [
            TORCH_SETTINGS | group | {"params": [positions[weight] for weight in group["params"]]}
            for group in self.param_groups
        ]
        state = {positions[weight]: moments for weight, moments in self.state.items()}
        return {"state": state, "param_groups": groups}

    def load_state_dict(self, saved: Mapping[str, Any]) -> None:
        """Restore the result of `state_dict`. The weight decay stays the configured one.

        Raises:
            ValueError: The saved groups have other numbers of weights.
        """
        groups = saved["param_groups"]
        if [len(group["params"]) for group in groups] != [len(own["params"]) for own in self.param_groups]:
            raise ValueError("the optimizer's groups have other numbers of parameters")
        positions = [position for group in groups for position in group["params"]]
        weights = dict(zip(positions, self.weights, strict=True))
        self.state.clear()
        for position, moments in saved["state"].items():
            weight = weights[position]
            for name, values in moments.items():
                dtype = torch.float32 if name == "step" else weight.dtype
                self.state[weight][name] = values.to(weight.device, dtype, copy=True)
        self.param_groups = [
            group | {"params": own["params"], "weight_decay": own["weight_decay"]}
            for group, own in zip(groups, self.param_groups, strict=True)
        ]


def _can_fuse(weights: Sequence[Tensor]) -> bool:
    """Return whether one kernel can update these weights, which is seven times as fast even on a CPU."""
    is_on_gpu = any(not weight.is_cpu for weight in weights)
    return is_on_gpu or all(weight.is_floating_point() and weight.is_contiguous() for weight in weights)


def with_strides_of(weight: Tensor, values: Tensor) -> Tensor:
    """Give a gradient or a moment the strides of its weight, which fused AdamW requires.

    `backward()` does this itself, but `torch.autograd.grad` returns the layout of the convolution.
    """
    return values if values.stride() == weight.stride() else torch.empty_like(weight).copy_(values)
