"""Micro-batches: the parts of a batch that pass through the network one after the other to save memory."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import asdict

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel

from semraft.config import LossConfig, OptimConfig, RunConfig, flat
from semraft.config.resumable import MICRO_BATCH, machine_fields
from semraft.distributed import process_count
from semraft.losses.objective import Objective
from semraft.losses.pixel_counts import Counts, MicroBatchCounts, add_counts, using_counts
from semraft.losses.terms import TERMS
from semraft.models.encoder import STRIDE
from semraft.sample import FlowBatch, Prediction
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import option

type LossFunction = Callable[[Prediction, FlowBatch, LossConfig, Mapping[str, Tensor]], Objective]


def pairs_at_once(optim: OptimConfig) -> int:
    """Return the number of pairs that this process passes through the network together."""
    local_batch = optim.batch // process_count()
    return min(optim.micro_batch or local_batch, local_batch)


def split_batch(batch: FlowBatch, optim: OptimConfig) -> list[FlowBatch]:
    """Split a batch into its micro-batches, without copying. The last one may be smaller."""
    size = optim.micro_batch
    if not 0 < size < len(batch.ids):
        return [batch]
    return [batch.part(slice(start, start + size)) for start in range(0, len(batch.ids), size)]


def counts_need_network(config: LossConfig) -> bool:
    """Return whether the network's output decides which pixels a term counts."""
    return not all(TERMS[chosen.name].counts_from_batch(chosen) for chosen in config.terms)


def blank_prediction(batch: FlowBatch, num_classes: int) -> Prediction:
    """Return one iteration of zeros, which is enough to count the pixels that the batch alone selects."""
    pairs, _, height, width = batch.flow.shape
    zero = batch.flow.new_zeros(())
    features = zero.expand(pairs, 1, height // STRIDE, width // STRIDE)
    logits = zero.expand(pairs, num_classes, height, width)
    return Prediction(
        flows=[torch.zeros_like(batch.flow)],
        features1=features,
        features2=features,
        occlusion=zero.expand(pairs, height, width),
        segmentation1=logits,
        segmentation2=logits,
        mixtures=[zero.expand(pairs, 4, height, width)],
        uncertainty=torch.ones_like(zero).expand(pairs, height, width),
    )


@torch.no_grad()
def count_pixels(evaluations: Iterable[Callable[[], Objective]]) -> Counts:
    """Return the total count of each masked mean. Each evaluation computes the losses of one micro-batch."""
    counted = []
    for evaluate in evaluations:
        counts = MicroBatchCounts()
        with using_counts(counts):
            evaluate()
        counted.append(counts.local_counts)
    return add_counts(counted)


def micro_batch_losses(
    evaluate: Callable[[], Objective], batch_frac: float, totals: Counts | None
) -> Objective:
    """Compute a micro-batch's contribution to the losses of its batch. The contributions add up to them.

    Args:
        evaluate: A function that computes the losses of the micro-batch.
        batch_frac: The fraction of the batch's pairs that the micro-batch holds.
        totals: The result of `count_pixels`, or None if the batch is not split.
    """
    if totals is None:
        return evaluate()
    with using_counts(MicroBatchCounts(batch_frac, totals)):
        losses = evaluate()
    values = {name: batch_frac * value for name, value in losses.values.items()}
    return Objective(total=batch_frac * losses.total, values=values)


def add_losses(parts: Sequence[Objective]) -> Objective:
    """Add the contributions of all micro-batches."""
    if len(parts) == 1:
        return parts[0]
    values = {name: torch.stack([part.values[name] for part in parts]).sum(0) for name in parts[0].values}
    return Objective(total=torch.stack([part.total for part in parts]).sum(), values=values)


def sync_gradients(network: nn.Module, is_last: bool) -> AbstractContextManager[object]:
    """Return a context in which only the last micro-batch averages the gradients over all processes."""
    if isinstance(network, DistributedDataParallel) and not is_last:
        return network.no_sync()
    return nullcontext()


@contextmanager
def explain_out_of_memory(config: RunConfig, device: torch.device) -> Iterator[None]:
    """Replace the error of a failed allocation in a step with one line that names what saves memory."""
    try:
        yield
    except RuntimeError, MemoryError:
        pairs = pairs_at_once(config.optim)
        height, width = config.data.crop
        task = f"a step on {pairs} x {height} x {width} pixels at once"
        with naming_memory_remedies(str(device), task, *_memory_remedies(config)):
            raise


def _memory_remedies(config: RunConfig) -> list[str]:
    pairs = pairs_at_once(config.optim)
    recompute = option("model.recompute", "everything")
    if pairs <= 1:
        return [
            f"pass {recompute} ({option(MICRO_BATCH)} cannot go below one pair)",
            f"start a new run with a smaller {option('data.crop')}",
        ]
    effect = "it keeps the batch size"
    if MICRO_BATCH not in machine_fields(flat(asdict(config))):
        effect += f" but changes the statistics of batch norm, so a started study accepts only {recompute}"
    return [f"pass {option(MICRO_BATCH, pairs // 2)} ({effect})"]
