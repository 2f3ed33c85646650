"""How a new run starts, and whether its initial weights contradict that."""

from contextlib import suppress
from functools import cache
from pathlib import Path

from semraft.config import RunConfig
from semraft.config.architectures import ARCHITECTURES
from semraft.evaluation.checkpoint_series import step_of_file
from semraft.evaluation.mask_factor import can_try_factor, measure_ratio
from semraft.models.training_history import UNREADABLE, history_of
from semraft.models.weights import load_model
from semraft.runs.find import own_weights_file
from semraft.storage.hashes import file_sha256
from semraft.storage.shipped.public import identify
from semraft.system.notices import flag_of, option, switch
from semraft.training.faults.fault_config import UNSCALED_MASK
from semraft.training.faults.unscaled_mask import has_enlarged_layer

RATIO_WITHOUT_FACTOR = 0.97
RATIO_WITH_FACTOR = 1.1
"""Beyond these results of `measure_ratio`, the trial is clear (benchmarks/results/divergence.md)."""


def describe_start(config: RunConfig, stop_after: int | None = None) -> str:
    """State a run's initial weights, its steps, its first learning rate, and whether it has the factor."""
    optim, start = config.optim, config.start_step
    weights = f"weights {config.model.weights}" if config.model.weights else "random weights"
    if step := _step_of(config.model.weights):
        weights += f" of step {step}"
    rate = optim.rate_at(start)
    if config.model.has_frozen_flow and optim.head_lr:
        rate *= optim.head_lr / optim.learning_rate
    steps = f"steps {start + 1} to {min(stop_after or optim.steps, optim.steps)} of {optim.steps}"
    return f"{weights}, {steps}, first learning rate {rate:.3g}{_describe_factor(config)}"


def _describe_factor(config: RunConfig) -> str:
    public = identify(config.model.weights)
    arch = public.arch if public and config.model.arch == "auto" else config.model.arch
    if UNSCALED_MASK in config.altered:
        return ", without RAFT's factor 0.25"
    if arch == "small":
        return ", bilinear upsampling that needs no factor 0.25"
    return ", with RAFT's factor 0.25" if arch in (*ARCHITECTURES, "auto") else ""


def require_fitting_weights(config: RunConfig) -> None:
    """Raise a ValueError if a file of initial weights contradicts a new run's start step or its factor."""
    weights = config.model.weights
    file = own_weights_file(weights)
    if file is None or identify(weights):  # Published weights may begin any schedule, with any factor.
        return
    if problem := _find_other_step(config) or _find_other_factor(config, file):
        raise ValueError(f"{weights} {problem}, or {switch('accept_weights')} to train as planned")


def _step_of(weights: str) -> int | None:
    with suppress(*UNREADABLE):  # Loading the weights reports it.
        if (file := own_weights_file(weights)) and not identify(weights):
            return step_of_file(file)
    return None


def _find_other_step(config: RunConfig) -> str:
    step, start = _step_of(config.model.weights), config.start_step
    if step is None or step == start:
        return ""
    # It is usual to fine-tune a run of semraft, or the end of another schedule, with a new schedule.
    if not start and (step >= config.optim.steps or history_of(config.model.weights)):
        return ""
    planned = f"continue after step {start}" if start else "begin a new schedule at step 0"
    return f"holds step {step}, but the run would {planned}: pass {option('start_step', step)}"


def _find_other_factor(config: RunConfig, file: Path) -> str:
    weights = config.model.weights
    is_unscaled = UNSCALED_MASK in config.altered
    if not is_unscaled and not history_of(weights):
        ratio = _try_factor(file, config.model.arch, file_sha256(file))
        if ratio < RATIO_WITHOUT_FACTOR:
            return (
                "seems to lack RAFT's factor 0.25, which this run has (it raises the error of a short test "
                f"by {1 / ratio - 1:.0%}): use the file that `semraft convert {flag_of('unscaled_mask')}` "
                f"writes, or pass {option('altered', UNSCALED_MASK)} to train without the factor"
            )
    # At step 0, the alteration removes the factor from ordinary weights, as the original study did.
    if is_unscaled and config.start_step and not has_enlarged_layer(weights):
        ratio = _try_factor(file, config.model.arch, file_sha256(file))
        if ratio > RATIO_WITH_FACTOR:
            return (
                "seems to have RAFT's factor 0.25, which this run lacks (that raises the error of a short "
                f"test by {ratio - 1:.0%}): pass a checkpoint that was trained without the factor"
            )
    return ""


@cache
def _try_factor(file: Path, arch: str, checksum: str) -> float:
    """Run the trial once for each content of a file. A network without RAFT's mask has the ratio 1."""
    model = load_model(str(file), arch=None if arch == "auto" else arch).eval()
    return measure_ratio(model) if can_try_factor(model) else 1.0
