"""Auxiliary forward passes that self-supervised terms need: backward flow, a still pair, a small crop."""

import numpy as np
from torch import nn
from torch.profiler import record_function

from semraft.config import RunConfig
from semraft.kernels.conv2d import autocast
from semraft.losses.terms import needed_passes
from semraft.models.memory import FrozenRunningStats
from semraft.models.network import FlowNetwork
from semraft.ops.crops import draw_view, view_image, view_labels
from semraft.sample import FlowBatch, Prediction, Viewed

UPDATES = 4
"""Most refinements of a pass: on a third of the sides a pass is then 8.5 % of a step of 12 refinements
(docs/experiments.md)."""
_VIEWS = 4  # Separates these random numbers from those of the loader.


def add_passes(
    prediction: Prediction, model: nn.Module, batch: FlowBatch, config: RunConfig, step: int
) -> None:
    """Gives a prediction the `backward_flow`, `still` and `viewed` that the terms of the configuration read.

    `still` and `viewed` are of one crop, drawn from (seed, step) alone: the same for every sample and in
    every process. Their gradients count; that of the backward flow is not taken. Call it with the model
    itself, not with DistributedDataParallel, which expects one forward pass a step. The running statistics of
    batch norm do not change.
    """
    assert config.precision != "auto"
    needed, device = needed_passes(config.loss), batch.image1.device
    if "backward_flow" in needed:
        assert isinstance(model, FlowNetwork)
        model.eval()  # Batch norm uses its running statistics.
        with record_function("backward flow"), autocast(device, config.precision):
            prediction.backward_flow = model.backward_flow(
                batch.image2,
                prediction,
                config.num_updates,
                batch.labels1,
                batch.labels2,
                image1=batch.image1,
            )
        model.train()
    if not needed & {"still", "viewed"}:
        return
    height, width = batch.image1.shape[-2:]
    view = draw_view((height, width), np.random.default_rng([config.seed, step, 0, _VIEWS]))
    image1, image2 = view_image(batch.image1, view), view_image(batch.image2, view)
    labels1, labels2 = (
        None if labels is None else view_labels(labels, view) for labels in (batch.labels1, batch.labels2)
    )
    updates = min(config.num_updates, UPDATES)
    precise = autocast(device, config.precision)
    with record_function("auxiliary passes"), FrozenRunningStats(model), precise:
        if "still" in needed:
            prediction.still = model(image1, image1, updates, labels1=labels1, labels2=labels1)
        if "viewed" in needed:
            seen: Prediction = model(image1, image2, updates, labels1=labels1, labels2=labels2)
            prediction.viewed = Viewed(view, seen.flows)
