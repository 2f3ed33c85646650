"""Training batches with injected data loading bugs."""

import dataclasses
from collections.abc import Generator, Sequence
from functools import partial

import numpy as np
import torch

from semraft.config import DataConfig, OptimConfig
from semraft.data.augment import Resize, resize
from semraft.data.loader import CPU, TrainingBatch, training_batches
from semraft.sample import FlowDataset, FlowSample
from semraft.training.faults.as_it_was import bilinear
from semraft.training.faults.fault_config import FaultConfig

SWAPPED_ONE_IN = 100


def faulty_batches(
    fault: FaultConfig,
    datasets: Sequence[FlowDataset],
    weights: Sequence[float],
    config: DataConfig,
    seed: int,
    optim: OptimConfig,
    first_step: int = 0,
    rank: int = 0,
    processes: int = 1,
    device: torch.device = CPU,
    resized: Resize = resize,
) -> Generator[TrainingBatch]:
    """Yield `training_batches` with a fault from step `fault.step` on. `resized` is the fault-free resize."""
    begins = min(max(fault.step - 1, first_step), optim.steps)
    healthy = dataclasses.replace(optim, steps=max(begins, 1), restarts=())
    opened = partial(training_batches, datasets, weights, config, seed)
    if first_step < begins:
        yield from opened(healthy, first_step, rank, processes, device, resized)
    first_sample = rank * optim.batch // processes  # This rank's offset in the global batch.
    faulty = opened(optim, begins, rank, processes, device, RESIZES.get(fault.kind, resized))
    for step, (batch, skipped) in enumerate(faulty, start=begins):
        if fault.kind == "swapped-flow":
            number = (step - fault.step + 1) * optim.batch + first_sample  # Counted from the fault's start.
            numbers = torch.arange(number, number + len(batch.ids), device=batch.flow.device)
            is_swapped = (numbers % SWAPPED_ONE_IN == 0)[:, None, None, None]
            batch = dataclasses.replace(batch, flow=torch.where(is_swapped, batch.flow.flip(1), batch.flow))
        elif fault.kind == "invalid-zeros":
            batch = dataclasses.replace(batch, valid=torch.ones_like(batch.valid))
        yield TrainingBatch(batch, skipped)


def labels_like_images(sample: FlowSample, crop: tuple[int, int]) -> FlowSample:
    """Apply `resize`, but interpolate the labels bilinearly."""
    labels1, labels2 = (
        None if labels is None else bilinear(labels, crop) for labels in (sample.labels1, sample.labels2)
    )
    return dataclasses.replace(resize(sample, crop), labels1=labels1, labels2=labels2)


def flow_not_scaled(sample: FlowSample, crop: tuple[int, int]) -> FlowSample:
    """Apply `resize`, but do not rescale the flow vectors."""
    resized = resize(sample, crop)
    factor = np.array([crop[1] / sample.valid.shape[1], crop[0] / sample.valid.shape[0]], np.float32)
    return dataclasses.replace(resized, flow=resized.flow / factor)


RESIZES: dict[str, Resize] = {"label-resize": labels_like_images, "flow-scale": flow_not_scaled}
"""The faulty resize function that implements each fault."""
