"""The AdamW optimizer, and the exponential moving average of the weights."""

from collections.abc import Collection
from typing import Any

import torch
from torch import Tensor, nn

from semraft.config import OptimConfig
from semraft.models.heads import HEAD_PREFIXES
from semraft.training.adamw import EagerAdamW, can_fuse
from semraft.training.muon import AdamWWithMuon, is_hidden_matrix


def make_optimizer(
    model: nn.Module, config: OptimConfig, extra: Collection[nn.Parameter] = ()
) -> torch.optim.AdamW:
    """Create AdamW for the trainable parameters of a model, and for `extra` ones without weight decay.

    The optimizer is fused if `can_fuse` allows it. Its step counters are then on the device.
    """
    groups = _parameter_groups(model, config)
    fused = can_fuse([parameter for group in groups for parameter in group["params"]])
    optimizer = (AdamWWithMuon if groups[-1].get("muon") else EagerAdamW)(
        groups[:1],
        lr=config.rate_at(0),
        weight_decay=config.weight_decay,
        eps=config.epsilon,
        fused=fused or None,
    )
    for group in groups[1:]:
        optimizer.add_param_group(group)

    def wait_for_overflow_flag(stepped: Any, *_: object) -> None:
        """Copy the gradient scaler's flag to the CPU. Fused AdamW reads its own copy without waiting."""
        if (flag := getattr(stepped, "found_inf", None)) is not None:
            stepped.found_inf = flag.cpu()

    if extra:  # They are on the CPU.
        optimizer.add_param_group({"params": list(extra), "weight_decay": 0.0})
        optimizer.register_step_pre_hook(wait_for_overflow_flag)

    def as_made(loading: torch.optim.Optimizer, saved: dict[str, Any]) -> dict[str, Any]:
        """Replace a checkpoint's `fused` with the device's, and its weight decay with the configured one."""
        groups = [group | {"fused": fused or None} for group in saved["param_groups"]]
        for group, made in zip(groups, loading.param_groups, strict=False):
            group["weight_decay"] = made["weight_decay"]
        return saved | {"param_groups": groups}

    optimizer.register_load_state_dict_pre_hook(as_made)
    return optimizer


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


def average_decay(step: int, config: OptimConfig, given: bool) -> float:
    """Return the decay of the moving average at optimizer step `step`, counted from 1.

    With random initial weights, the decay is (1 + step) / (10 + step) until it reaches `ema`, so that even a
    short run forgets them. With `given` weights it is always `ema`. An average that stays close to pretrained
    weights keeps their accuracy on other data (Wortsman et al., CVPR 2022).
    """
    return config.ema if given else min(config.ema, (1 + step) / (10 + step))


@torch.no_grad()
def move_average(average: nn.Module, model: nn.Module, decay: float) -> None:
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
    torch._foreach_lerp_([averaged[name] for name in floats], [current[name] for name in floats], 1 - decay)
    for name in averaged.keys() - floats:
        averaged[name].copy_(current[name])
