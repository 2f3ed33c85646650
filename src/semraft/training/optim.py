"""The AdamW optimizer, and the exponential moving average of the weights."""

from collections.abc import Collection
from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.config import OptimConfig
from semraft.models.heads import HEAD_PREFIXES
from semraft.training.adamw import AdamW
from semraft.training.muon import is_hidden_matrix


def make_optimizer(model: nn.Module, config: OptimConfig, extra: Collection[nn.Parameter] = ()) -> AdamW:
    """Create AdamW for the trainable parameters of a model, and for `extra` ones without weight decay."""
    groups = _parameter_groups(model, config)
    if extra:
        groups.append({"params": list(extra), "weight_decay": 0.0})
    defaults = {"lr": config.rate_at(0), "eps": config.epsilon, "weight_decay": config.weight_decay}
    return AdamW([defaults | group for group in groups])


def _parameter_groups(model: nn.Module, config: OptimConfig) -> list[dict[str, Any]]:
    """Group the trainable parameters by their learning rate and their optimizer.

    The first group always has the configured rate, which the monitor checks. With frozen flow it is empty.
    """
    factor = config.head_lr / config.learning_rate or 1.0
    shared: dict[str, Any] = {"params": []}
    heads: dict[str, Any] = {"params": [], "rate_factor": factor}
    matrices: dict[str, Any] = {"params": [], "rate_factor": factor, "muon": True}
    for name, parameter in model.named_parameters():
        is_of_head = name.startswith(HEAD_PREFIXES)
        group = heads if is_of_head and config.head_lr else shared
        if is_of_head and config.head_optimizer == "muon" and is_hidden_matrix(name, parameter):
            group = matrices
        if parameter.requires_grad:
            group["params"].append(parameter)
    return [shared, *(group for group in (heads, matrices) if group["params"])]


def set_rate(optimizer: AdamW, rate: float | Tensor) -> None:
    """Set the learning rate of each parameter group."""
    for group in optimizer.param_groups:
        group["lr"] = rate * group.get("rate_factor", 1)


def average_decay(step: int, config: OptimConfig, given: bool) -> float:
    """Return the decay of the moving average at optimizer step `step`, counted from 1.

    With random initial weights, the decay is (1 + step) / (10 + step) until it reaches `ema`, so that even a
    short run forgets them. With `given` weights it is always `ema`. An average that stays close to pretrained
    weights keeps their accuracy on other data (Wortsman et al., CVPR 2022).
    """
    return config.ema if given else min(config.ema, (1 + step) / (10 + step))


@torch.no_grad()
def move_average(average: nn.Module, model: nn.Module, decay: Float[Tensor, ""]) -> None:
    """Update a moving average to decay * average + (1 - decay) * weights.

    Batch norm statistics are averaged in the same way, and integer buffers are copied. A tensor with several
    names moves once.
    """
    # Unlike `buffers()`, the state dict omits a network's caches, whose shapes may change.
    state = average.state_dict(keep_vars=True)
    names = {value: name for name, value in state.items() if isinstance(value, Tensor)}
    averaged = {name: value for value, name in names.items()}
    current = model.state_dict(keep_vars=True)
    floats = [name for name, value in averaged.items() if value.is_floating_point()]
    averages = [averaged[name] for name in floats]
    changes = torch._foreach_sub([current[name] for name in floats], averages)
    torch._foreach_mul_(changes, (1 - decay).to(averages[0].dtype))
    torch._foreach_add_(averages, changes)
    for name in averaged.keys() - floats:
        averaged[name].copy_(current[name])
