"""The optimizer of a run that release 0.6.0 or an earlier one began with a plugin's RAFT."""

from collections.abc import Mapping
from typing import Any

import torch

from semraft.models.heads import is_of_head
from semraft.models.network import FlowNetwork


def regroup_as_saved(optimizer: torch.optim.Optimizer, model: FlowNetwork, saved: Mapping[str, Any]) -> None:
    """Move the heads into the optimizer's first group, if a checkpoint has them there.

    Those releases wrapped the network and did not recognize its heads. The heads had no rate of their own,
    and were listed even if no loss trained them.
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
