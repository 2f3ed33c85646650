"""The training functions of release 0.1.0, which take the losses of an undivided batch.

Training does not call them. Its backward pass is in `training/gradient_sums.py`.
"""

from collections.abc import Sequence

from jaxtyping import Bool
from torch import Tensor, nn

from semraft.config import LossConfig, RunConfig
from semraft.distributed import StopReason
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.objective import Objective
from semraft.losses.schedules import TermWeights
from semraft.losses.shares import share_gradients, update_shares
from semraft.training.gradient_sums import GradientSums, clip_gradients
from semraft.training.state import TrainingState
from semraft.training.step import agree_on_stop_reason


def measure_shares(
    weights: TermWeights,
    losses: Objective,
    parameters: Sequence[nn.Parameter],
    config: LossConfig,
    step: int,
    loss_scale: float,
) -> dict[str, float]:
    """Measure the terms that are scheduled for `step` on an undivided batch. See `update_shares`."""
    return update_shares(weights, share_gradients(losses, parameters, config, step, loss_scale), config, step)


def measure_due_shares(losses: Objective, state: TrainingState, config: RunConfig) -> dict[str, float]:
    """Measure the gradient-norm ratios of the terms that are scheduled for this step."""
    sums = GradientSums(state, config, weights={}, separate_terms=False)
    sums.add_calibration_gradients(losses)
    return sums.calibrate_term_weights()


def backward(
    losses: Objective,
    weights: dict[str, float],
    state: TrainingState,
    config: RunConfig,
    separate_terms: bool,
) -> StepGradients:
    """Compute and clip the gradients of all trainable parameters, and return the per-loss components."""
    sums = GradientSums(state, config, weights, separate_terms)
    state.optimizer.zero_grad(set_to_none=True)
    sums.backward(losses)
    sums.combine_terms()
    return sums.components(clip_gradients(state, config.optim.clip_norm))


def agreed_ending(own: StopReason, finite: Bool[Tensor, ""]) -> StopReason:
    """Call `agree_on_stop_reason`, whose first argument has another name."""
    return agree_on_stop_reason(own, finite)
