"""The numbers that change from step to step. They form one tensor, which a captured step reads again."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

import torch
from jaxtyping import Float
from torch import Tensor

from semraft.config import RunConfig
from semraft.ops.crops import view_size
from semraft.sample import FlowBatch, View
from semraft.training.auxiliary_passes import draw_step_view
from semraft.training.optim import average_decay

RATE, DECAY, VIEW, WEIGHTS = 0, 1, slice(2, 7), slice(7, None)
"""The positions in `StepScalars.values`."""
TRIAL_RATE, TRIAL_DECAY = 1e-3, 0.5
"""With a run's first rate and its decay, an update of the average would be lost in the rounding."""


@dataclass(frozen=True, slots=True)
class StepScalars:
    """The learning rate, the average's decay, the view of the extra passes and the terms' weights."""

    values: Float[Tensor, " N"]
    weighted_terms: tuple[str, ...]
    """The terms whose weight is not 0. The others take no backward pass."""

    @property
    def rate(self) -> Float[Tensor, ""]:
        return self.values[RATE]

    @property
    def decay(self) -> Float[Tensor, ""]:
        return self.values[DECAY]

    @property
    def weights(self) -> dict[str, Float[Tensor, ""]]:
        return dict(zip(self.weighted_terms, self.values[WEIGHTS].unbind(), strict=True))

    def view_of(self, batch: FlowBatch) -> View:
        """Return the crop of a batch on which the extra passes run."""
        top_px, left_px, scale, upside_down, left_to_right = self.values[VIEW].unbind()
        return View(
            size=view_size(batch.valid.shape[1:]),
            top_px=top_px,
            left_px=left_px,
            scale=scale,
            upside_down=upside_down,
            left_to_right=left_to_right,
        )


def step_scalars(config: RunConfig, step: int, weights: Mapping[str, float], batch: FlowBatch) -> StepScalars:
    """Compute the scalars of a step, counted from 1, and send them to the batch's device without waiting."""
    weighted = {name: weight for name, weight in weights.items() if weight != 0}
    view = draw_step_view(config, step, batch)
    numbers = [
        config.optim.rate_at(step - 1),
        average_decay(step, config.optim, given=bool(config.model.weights)),
        *(view.top_px, view.left_px, view.scale, view.upside_down, view.left_to_right),
        *weighted.values(),
    ]
    device = batch.flow.device
    dtype = torch.float64 if device.type == "cpu" else torch.float32  # Fused AdamW needs float32 on a GPU.
    values = torch.tensor(numbers, dtype=dtype, device="cpu", pin_memory=device.type == "cuda")
    return StepScalars(values.to(device, non_blocking=True), tuple(weighted))


def trial_scalars(scalars: StepScalars, full_weights: Mapping[str, float]) -> StepScalars:
    """Return scalars with which every part of a step has a clear effect, even at the start of a run."""
    values = scalars.values.clone()
    values[RATE], values[DECAY] = TRIAL_RATE, TRIAL_DECAY
    values[WEIGHTS] = values.new_tensor([full_weights[name] for name in scalars.weighted_terms])
    return replace(scalars, values=values)
