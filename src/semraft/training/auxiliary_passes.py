"""Extra forward passes for self-supervised terms: backward flow, a static pair, and a transformed crop."""

import numpy as np
from torch import nn
from torch.profiler import record_function

from semraft.config import RunConfig
from semraft.losses.terms import needed_passes
from semraft.models.memory import FrozenRunningStats
from semraft.models.network import FlowNetwork
from semraft.ops.crops import draw_view, view_image, view_labels
from semraft.ops.kernels.backends import autocast
from semraft.sample import FlowBatch, Prediction, View, Viewed

UPDATES = 4
"""Maximum number of iterations of an extra pass. On a crop of a third of the height and width, a pass then
takes 8.5 % of a step with 12 iterations."""
_VIEWS = 4  # Separates this random stream from the loader's streams.


def draw_step_view(config: RunConfig, step: int, batch: FlowBatch) -> View:
    """Sample the crop of a step's extra passes. It is the same for all samples and processes."""
    return draw_view(batch.valid.shape[1:], np.random.default_rng([config.seed, step, 0, _VIEWS]))


def add_passes(
    prediction: Prediction, model: nn.Module, batch: FlowBatch, config: RunConfig, view: View
) -> None:
    """Fill the fields `backward_flow`, `still` and `viewed` of a prediction, if a loss term reads them.

    `still` and `viewed` run on the crop `view`. Both have gradients, and the backward flow has none. The
    running statistics of batch norm do not change. Pass the model itself, because DistributedDataParallel
    expects one forward pass per step.
    """
    assert config.precision != "auto"
    needed, device = needed_passes(config.loss), batch.image1.device
    if "backward_flow" in needed:
        assert isinstance(model, FlowNetwork)
        model.eval()  # Batch norm uses its running statistics.
        with record_function("backward flow"), autocast(device, config.precision):
            labels = batch.labels1, batch.labels2
            prediction.backward_flow = model.backward_flow(
                batch.image2, prediction, config.num_updates, *labels, image1=batch.image1
            )
        model.train()
    if not needed & {"still", "viewed"}:
        return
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
