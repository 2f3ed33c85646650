"""The part of its schedule that a run trains, from `start_step` to its stop, and its validations."""

from semraft.config.run import RunConfig
from semraft.system.notices import option

MOMENT_BATCHES = 32
"""The number of batches from which a warm start estimates the optimizer's moments."""


def count_moment_batches(config: RunConfig) -> int:
    """Return the number of batches from which a run estimates its moments. It is 0 without a start step."""
    return min(config.start_step, MOMENT_BATCHES)


def next_validation(config: RunConfig, step: int) -> int:
    """Return the first step from `step` on that is validated. Each cycle ends with a validation too."""
    ends = (cycle.end for cycle in config.optim.cycles if cycle.end >= step)
    return min([step + -step % config.validate_every, *ends])


def require_start_step(config: RunConfig) -> None:
    """Raise a ValueError unless a run has the weights for its start step, and steps that follow it."""
    start = option("start_step", config.start_step)
    if config.start_step >= config.optim.steps:
        raise ValueError(
            f"{start} leaves no step to train: set {option('optim.steps')} to the length of the whole "
            f"schedule, which is {config.optim.steps} now"
        )
    if config.start_step and not config.model.weights:
        raise ValueError(f"{start} needs the weights of that step: give {option('model.weights')}")


def require_stop_step(config: RunConfig, step: int) -> None:
    """Raise a ValueError unless a run can stop after a step, which requires a validation there."""
    start = config.start_step
    stop = f"{option('stop_after')} is {step}"
    if step <= start:
        counted = ", because it counts from the beginning of the schedule" if start else ""
        raise ValueError(f"{stop}: expected a step after {start}{counted}")
    if next_validation(config, step) != step:
        following = min(next_validation(config, step), config.optim.steps)
        remedy = f", or a new run with {option('validate_every', step)}" if step < config.optim.steps else ""
        raise ValueError(f"{stop}: expected a step at which the run validates, such as {following}{remedy}")
