"""The optimizer of a run that an earlier release began with other parameters."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from semraft.config import load_config
from semraft.models.heads import HEAD_PREFIXES, is_of_head
from semraft.models.network import FlowNetwork, copy_network
from semraft.runs.directory import CONFIG
from semraft.system.notices import warn
from semraft.training.adamw import AdamW
from semraft.training.head_training import taught_fields
from semraft.training.optim import make_optimizer


def regroup_as_saved(optimizer: AdamW, model: FlowNetwork, saved: Mapping[str, Any]) -> None:
    """Move the heads into the optimizer's first group, if a checkpoint has them there.

    Releases up to 0.6.0 wrapped a plugin's RAFT and did not recognize its heads. The heads had no rate of
    their own, and were listed even if no loss trained them.
    """
    everything = [
        parameter
        for name, parameter in model.named_parameters()
        if parameter.requires_grad or is_of_head(name)
    ]
    if model.plugin is None or len(saved["param_groups"][0]["params"]) != len(everything):
        return
    first, *others = optimizer.param_groups
    first["params"] = everything
    optimizer.param_groups[1:] = [group for group in others if "rate_factor" not in group]


def drop_frozen_heads(
    optimizer: AdamW, model: FlowNetwork, saved: dict[str, Any], run: Path
) -> dict[str, Any]:
    """Return a saved optimizer without the frozen layers of heads, which releases up to 0.23.0 trained."""
    trained = {name for name, weight in model.named_parameters() if weight.requires_grad}
    frozen = {name for name, _ in model.named_parameters() if name.startswith(HEAD_PREFIXES)} - trained
    if not frozen or _group_sizes(saved["param_groups"]) == _group_sizes(optimizer.param_groups):
        return saved
    config = load_config(run / CONFIG)
    earlier = copy_network(model)
    names = {weight: name for name, weight in earlier.named_parameters()}
    for weight, name in names.items():
        weight.requires_grad_(name in trained or (name in frozen and ".backbone." not in name))
    earlier.train_heads(taught_fields(config))
    made = make_optimizer(earlier, config.optim).param_groups
    if _group_sizes(saved["param_groups"][: len(made)]) != _group_sizes(made):
        return saved  # Loading it reports the mismatch.
    dropped = {
        number
        for stored, group in zip(saved["param_groups"], made, strict=False)
        for number, weight in zip(stored["params"], group["params"], strict=True)
        if names[weight] in frozen
    }
    first, *others = (
        group | {"params": [number for number in group["params"] if number not in dropped]}
        for group in saved["param_groups"]
    )
    warn(f"{run}: an earlier release has trained a frozen head up to this step; start again for a fixed head")
    return {
        "state": {number: moments for number, moments in saved["state"].items() if number not in dropped},
        "param_groups": [first, *(group for group in others if group["params"])],
    }


def _group_sizes(groups: list[dict[str, Any]]) -> list[int]:
    return [len(group["params"]) for group in groups]
