"""Batch norm in a run whose batch is divided, among processes or into micro-batches."""

import torch

from semraft.config import RunConfig
from semraft.distributed import process_count
from semraft.models.batch_norm import synchronize_norms, unsynchronized_norms
from semraft.system.notices import option, warn
from semraft.training.micro_batches import pairs_at_once
from semraft.training.state import TrainingState

SYNCHRONIZING_DEVICES = ("cuda", "xpu")
"""The types of devices on which `SyncBatchNorm` can be trained."""


def share_batch_norm(state: TrainingState, config: RunConfig, device: torch.device, is_main: bool) -> None:
    """Synchronize trained batch norm across processes, and warn if it still sees only a part of the batch.

    Call this before `TrainingState.share`.
    """
    model = state.model.train()
    if not unsynchronized_norms(model):
        return
    if process_count() > 1 and device.type in SYNCHRONIZING_DEVICES:
        synchronize_norms(model)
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
