"""Periodic statistics of gradients, activations and weight updates, written to health.jsonl.

Each value describes one batch. Gradient statistics cover the batch of all processes, and the others cover
rank 0's part. Each loss term costs an extra backward pass (the gradient of the flow loss is the total minus
the terms), so the interval grows with the number of terms. This keeps the cost below 3% of the training time.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.utils.hooks import RemovableHandle

from semraft.config import RunConfig
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.terms import TERMS
from semraft.models.heads import is_of_head
from semraft.models.raft import RAFT
from semraft.models.sea_raft import SeaRAFT
from semraft.ops.fetch import copy_to_cpu
from semraft.runtime import widen

STEPS_PER_TERM = 60
"""The interval between statistics, in steps per loss term. A term's backward pass costs 0.6 of a step."""
MODULES = {
    "feature_encoder": "encoder",
    "context_encoder": "context",
    "initial_state": "context",
    "update_block": "update",
    "flow_head": "update",
    "mask_head": "upsampler",
}
"""Maps the first component of a parameter name to its module in the statistics."""
OTHER_MODULE = "network"
"""The module of all other parameters, which a plugin's network has."""
MODULE_NAMES = tuple(dict.fromkeys([*MODULES.values(), OTHER_MODULE]))
SMALLEST = 1e-20
"""The lower limit of a norm that is used as a divisor."""


def module_of(parameter: str) -> str | None:
    """Return a parameter's module in the statistics. Heads have none, because no losses share them."""
    return None if is_of_head(parameter) else MODULES.get(parameter.split(".")[0], OTHER_MODULE)


def has_statistics(config: RunConfig, step: int) -> bool:
    """Return whether a step writes a line of health.jsonl. Its statistics describe the flow network."""
    return (step == 1 and not config.model.has_frozen_flow) or separates_terms(config, step)


def separates_terms(config: RunConfig, step: int) -> bool:
    """Return whether a step computes the gradient of each loss term separately."""
    if config.model.has_frozen_flow:
        return False
    return step % (config.health_every or STEPS_PER_TERM * max(1, len(config.loss.terms))) == 0


def terms_of_frozen_features(config: RunConfig) -> set[str]:
    """Return the terms that reach the shared parameters only through the features, if those are frozen."""
    if "features" not in config.model.freeze:
        return set()
    return {chosen.name for chosen in config.loss.terms if TERMS[chosen.name].trains_only_features(chosen)}


class ActivationRanges:
    """Tracks the largest correlation of a model during training.

    The forward hook stays attached to the model until `close` is called.
    """

    def __init__(self, model: nn.Module) -> None:
        self._largest: Tensor | None = None
        self._hook: RemovableHandle | None = None
        if isinstance(model, RAFT | SeaRAFT):
            self._hook = model.update_block.motion_encoder.register_forward_hook(self._see)

    def take(self) -> dict[str, Tensor]:
        """Return the value collected since the last call, on the model's device, and reset it."""
        largest = self._largest
        self._largest = None
        return {} if largest is None else {"correlation_abs_max": largest}

    def close(self) -> None:
        """Remove the forward hook."""
        if self._hook:
            self._hook.remove()

    def _see(self, module: nn.Module, inputs: Any, outputs: Any) -> None:
        if not module.training:  # This is a validation pass or the pass for the backward flow.
            return
        top = inputs[0].detach().abs().amax().float()  # This is an order of magnitude faster than a norm.
        self._largest = top if self._largest is None else torch.maximum(self._largest, top)


@torch.no_grad()
def gradient_statistics(gradients: StepGradients, names: Sequence[str]) -> dict[str, Float[Tensor, ""]]:
    """Compute each loss's gradient norm on the shared parameters, and each term's cosine with the flow loss.

    `share_pct_TERM` is the term's percentage of the summed gradient norms, after gating, projection and
    capping. Cosines are computed per module. The norms are divided by the loss scale.

    Args:
        gradients: The gradients of a step that was taken with `separate_terms`.
        names: The names of the trainable parameters, in the order of the gradients.
    """
    assert gradients.loss_scale is not None
    modules, device = [module_of(name) for name in names], gradients.norm.device
    norms = {}
    for name, loss_gradients in {"flow": gradients.flow, **gradients.terms}.items():
        shared = [
            part for module, part in zip(modules, loss_gradients, strict=True) if module and part is not None
        ]
        norms[name] = _norm(shared, device) / gradients.loss_scale
    values = {f"gradient_norm_{name}": norm for name, norm in norms.items()}
    effective_norms = {name: norm * gradients.kept_frac.get(name, 1.0) for name, norm in norms.items()}
    total = torch.stack(list(effective_norms.values())).sum()
    for name, loss_gradients in gradients.terms.items():
        share_pct = 100 * effective_norms[name] / total
        values[f"share_pct_{name}"] = torch.where(total > SMALLEST, share_pct, 0.0)
        for module in MODULE_NAMES:
            pairs = [
                (flow_grad, term_grad)
                for owner, flow_grad, term_grad in zip(modules, gradients.flow, loss_gradients, strict=True)
                if owner == module and flow_grad is not None and term_grad is not None
            ]
            if pairs:
                product = torch.stack([(widen(grad1) * widen(grad2)).sum() for grad1, grad2 in pairs]).sum()
                divisor = _norm([flow_grad for flow_grad, _ in pairs], device) * _norm(
                    [term_grad for _, term_grad in pairs], device
                )
                values[f"cosine_{name}_{module}"] = torch.where(divisor > SMALLEST, product / divisor, 0.0)
    return values


def shared_weights(model: nn.Module) -> dict[str, Tensor]:
    """Return a copy of the trainable weights, without the heads."""
    return {
        name: parameter.detach().clone()
        for name, parameter in model.named_parameters()
        if parameter.requires_grad and module_of(name)
    }


@torch.no_grad()
def update_sizes(
    before: Mapping[str, Tensor], model: nn.Module | Mapping[str, Tensor]
) -> dict[str, Float[Tensor, ""]]:
    """Return the relative change of each module's weights since `before`: |change| / |weights|.

    `model` may also be a copy of the weights by name.
    """
    now = dict(model.named_parameters()) if isinstance(model, nn.Module) else model
    values = {}
    for module in MODULE_NAMES:
        names = [name for name in before if module_of(name) == module]
        if names:
            device = before[names[0]].device
            moved = _norm([now[name] - before[name] for name in names], device)
            length = _norm([before[name] for name in names], device)
            values[f"moved_{module}"] = moved / length.clamp(min=SMALLEST)
    return values


def read_statistics(numbers: Mapping[str, Float[Tensor, ""]]) -> dict[str, float]:
    """Copy the statistics to the CPU with one synchronization, and drop NaNs."""
    (stacked,) = copy_to_cpu([torch.stack([number.float() for number in numbers.values()])])
    read = zip(numbers, stacked.tolist(), strict=True)
    return {name: value for name, value in read if not math.isnan(value)}


def _norm(tensors: Sequence[Tensor], device: torch.device) -> Float[Tensor, ""]:
    if not tensors:
        return torch.zeros((), device=device)
    return torch.stack([widen(tensor).square().sum() for tensor in tensors]).sum().sqrt()
