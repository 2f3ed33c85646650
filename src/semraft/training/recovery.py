"""Recovery from a failing run, by stopping it or rolling it back to the last healthy checkpoint."""

from dataclasses import asdict
from pathlib import Path

import torch

from semraft.config import RunConfig
from semraft.distributed import TrainingFailed, largest_over_processes
from semraft.results.diagnosis.rollback import (
    GOES_BACK,
    MAX_ROLLBACKS,
    acted_on,
    healthy_checkpoints,
    plan,
    read_rollbacks,
)
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.upsampling import COLLAPSE
from semraft.runs import directory
from semraft.runs.checkpoints import BEST, LAST, UNTRAINED, is_same_file, numbered_checkpoints
from semraft.runs.scores import best_score, read_scores
from semraft.storage.atomic import append_line
from semraft.system.files import remove_file, stays_open
from semraft.system.notices import option, warn
from semraft.training.monitor.monitor import Monitor
from semraft.training.state import TrainingState, link_checkpoint

HEALTHY_KEPT = 3
"""Number of recent checkpoints kept for rollbacks, in addition to the validation checkpoints."""
KEPT_PARTS = 10
"""Each of this many parts of a run keeps a checkpoint, because a slow rise is detected late."""


def goes_back(monitor: Monitor, state: TrainingState) -> bool:
    """Apply `when_worse` if the monitor's verdict names a cause. All processes must call this together.

    Only the causes that `diagnosis.rollback.acted_on` accepts have an effect.

    Returns:
        True if last.pt was replaced by the last healthy checkpoint, from which the run must be resumed.

    Raises:
        TrainingFailed: The run is configured to stop, or it cannot be rolled back.
    """
    device = next(state.model.parameters()).device
    # Only the main process has verdicts. It decides and moves the files while the others wait.
    is_last_step = state.step == monitor.config.optim.steps
    cause = acted_on(monitor.config, monitor.verdict, is_last_step) if monitor.verdict else None
    if not largest_over_processes(torch.tensor(float(cause is not None), device=device)):
        return False
    reason = _stop_or_go_back(monitor, cause, state.step) if cause else ""
    if largest_over_processes(torch.tensor(float(bool(reason)), device=device)):
        raise TrainingFailed(reason or "the run has failed: the main process reports the cause")
    return True


def _stop_or_go_back(monitor: Monitor, cause: Finding, step: int) -> str:
    """Roll back the run's files and return "", or return the reason why the run must stop."""
    run, config = monitor.run, monitor.config
    diagnosis = f"{cause.name} since step {cause.first_step}: {cause.evidence}"
    if cause.name == COLLAPSE:  # A lower rate does not remove the rounding.
        monitor.judge(stopped=True)
        return f"stopped at step {step} because of {option('when_worse', config.when_worse)}: {diagnosis}"
    checkpoints = healthy_checkpoints(run, config.start_step)
    earlier_rollbacks = read_rollbacks(run)
    rollback = plan(config, cause, step, checkpoints) if config.when_worse in GOES_BACK else None
    if rollback is None or len(earlier_rollbacks) == MAX_ROLLBACKS:
        monitor.judge(stopped=True)
        if config.when_worse == "stop":
            return f"stopped at step {step} because of {option('when_worse', 'stop')}: {diagnosis}"
        why = f"after {MAX_ROLLBACKS} rollbacks" if rollback else "with no earlier checkpoint to roll back to"
        return f"stopped at step {step}, {why}: {diagnosis}"
    best = run / BEST
    for path in [checkpoints.pop(saved) for saved in sorted(checkpoints) if saved > rollback.step]:
        if best.exists() and is_same_file(best, path):
            remove_file(best)
        remove_file(path)
    remaining = (scores for saved, scores in read_scores(run).items() if saved in checkpoints)
    if not best.exists() and (score := best_score(remaining)):
        link_checkpoint(checkpoints[score.step], "best.pt")
    link_checkpoint(checkpoints[rollback.step], "last.pt")
    append_line(run / directory.ROLLBACKS, asdict(rollback))
    warn(f"{run} {rollback.text()}")
    return ""


def keep_start(state: TrainingState, run: Path, config: RunConfig) -> None:
    """Save the initial weights as a checkpoint, if the run may be rolled back."""
    if config.when_worse in GOES_BACK:
        state.save(run / UNTRAINED, config)


def keep_healthy(run: Path, step: int, config: RunConfig) -> None:
    """Keep a copy of last.pt that is named after its step, if rollbacks are enabled."""
    if config.when_worse not in GOES_BACK:
        return
    link_checkpoint(run / LAST, f"sound-{step:06d}.pt")
    part_steps = config.optim.steps / KEPT_PARTS
    covered = {saved // part_steps for saved in numbered_checkpoints(run, "step")}
    for saved, path in list(numbered_checkpoints(run, "sound").items())[:-HEALTHY_KEPT]:
        # The initial weights always stay. A later call removes a file that is open.
        if saved and saved // part_steps in covered and not stays_open(path):
            remove_file(path)
        covered.add(saved // part_steps)
