"""Batch norm in a run whose batch is divided, among processes or into micro-batches."""

from typing import get_args

import torch

from semraft.config import RunConfig
from semraft.distributed import largest_over_processes, process_count
from semraft.models.batch_norm import synchronize_norms, unsynchronized_norms
from semraft.models.iterative import IterativeNetwork
from semraft.models.memory import RecomputeMode, choose_recompute
from semraft.models.network import FlowNetwork
from semraft.ops.kernels.backends import autocast
from semraft.system.notices import option, warn
from semraft.training.micro_batches import pairs_at_once
from semraft.training.state import TrainingState

SYNCHRONIZING_DEVICES = ("cuda", "xpu")
"""The types of devices on which `SyncBatchNorm` can be trained."""


def share_batch_norm(state: TrainingState, config: RunConfig, device: torch.device, is_main: bool) -> None:
    """Synchronize trained batch norm across processes, and warn if it still sees only a part of the batch.

    All processes must call this together, before `TrainingState.share`.
    """
    model = state.model.train()
    if not unsynchronized_norms(model):
        return
    if process_count() > 1 and device.type in SYNCHRONIZING_DEVICES:
        synchronize_norms(model)
        _agree_on_recompute(model, config, device)
    remedy = f"it is the same with {option('model.batch_norm', 'freeze')}"
    if is_main and process_count() > 1 and unsynchronized_norms(model):
        warn(
            f"batch norm is not synchronized across the {process_count()} processes "
            f"({_explain_unsynchronized(state, device)}), so the result differs from one process's; {remedy}"
        )
    if is_main and pairs_at_once(config.optim) < config.optim.batch // process_count():
        warn(
            f"with {option('optim.micro_batch', config.optim.micro_batch)}, batch norm takes its statistics "
            f"from each micro-batch, so the result differs from the whole batch's; {remedy}"
        )


def _explain_unsynchronized(state: TrainingState, device: torch.device) -> str:
    if device.type not in SYNCHRONIZING_DEVICES:
        return "torch does that only on GPUs"
    return f"the network has its own class {type(unsynchronized_norms(state.model)[0]).__name__}"


def _agree_on_recompute(model: FlowNetwork, config: RunConfig, device: torch.device) -> None:
    """Make all processes recompute the same activations, whatever their free memory.

    A process that alone recomputed an encoder would wait forever for the statistics of the others.
    """
    if not isinstance(model, IterativeNetwork) or model.recompute != "auto":
        return
    images = torch.zeros((), device=device).expand(pairs_at_once(config.optim), 3, *config.data.crop)
    with autocast(device, config.precision):
        mode = choose_recompute("auto", model.own_arch or model.arch, images, config.num_updates)
    modes = get_args(RecomputeMode)
    model.recompute = modes[
        int(largest_over_processes(torch.tensor(float(modes.index(mode)), device=device)))
    ]
