"""Training without RAFT's factor 0.25 on the mask's logits, as in the original study's runs with V1.

A network without the factor equals an ordinary one whose mask head has a last layer four times as large. A
run holds that ordinary network between its steps, so its validations and checkpoints need no special case.
Scaling by a power of two rounds nothing.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import torch
from torch import nn

from semraft.config import ModelConfig
from semraft.models.training_history import history_of
from semraft.models.update import MaskHead
from semraft.models.weights import build_model, resolve_arch
from semraft.ops.upsampling_stats import RAFT_FACTOR
from semraft.system.notices import option
from semraft.training.faults.fault_config import UNSCALED_MASK
from semraft.training.state import TrainingState


def has_enlarged_layer(weights: str) -> bool:
    """Return whether weights descend from a run without the factor, and so hold its ordinary network."""
    return any(UNSCALED_MASK in stage.get("altered", ()) for stage in history_of(weights))


def remove_factor(weights: str, state: TrainingState) -> None:
    """Give a new run the network that its initial weights describe if the factor is missing."""
    if not has_enlarged_layer(weights):
        _scale_last_layer(state, 1 / RAFT_FACTOR)


@contextmanager
def without_factor(state: TrainingState) -> Iterator[None]:
    """Let a step see the weights of the network without the factor.

    A higher rate for the enlarged layer would differ in the weight decay, AdamW's epsilon and the clipping.
    """
    head = _find_mask_head(state.model)
    with head.register_forward_hook(lambda _, __, mask: mask / RAFT_FACTOR):
        _scale_last_layer(state, RAFT_FACTOR)
        try:
            yield
        finally:
            _scale_last_layer(state, 1 / RAFT_FACTOR)


def require_mask_head(config: ModelConfig) -> None:
    """Raise a ValueError unless a run's network has the mask head whose factor the alteration removes."""
    _find_mask_head(build_model(resolve_arch(config), seed=0))


def _find_mask_head(model: nn.Module) -> MaskHead:
    head = getattr(model, "mask_head", None)
    if not isinstance(head, MaskHead):
        raise ValueError(
            f"{option('altered', UNSCALED_MASK)} alters the mask head of RAFT's convex upsampling, which "
            f"network {model.arch!r} does not have: train large, tiny, sea-raft-s or sea-raft-m"
        )
    return head


@torch.no_grad()
def _scale_last_layer(state: TrainingState, factor: float) -> None:
    for model in (state.model, state.average):
        if model is not None:
            for parameter in _find_mask_head(model).layers[-1].parameters():
                parameter.mul_(factor)
