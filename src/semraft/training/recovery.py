"""Consequences of a verdict: a run stops, or goes back to its last sound checkpoint."""

import sys
from dataclasses import asdict
from pathlib import Path

import torch

from semraft.config import RunConfig
from semraft.diagnosis.rollback import (
    GOES_BACK,
    MAX_ROLLBACKS,
    acted_on,
    plan,
    read_rollbacks,
    sound_checkpoints,
)
from semraft.diagnosis.symptoms import Finding
from semraft.distributed import TrainingFailed, largest_over_processes
from semraft.runs import directory
from semraft.runs.scores import best_score, read_scores
from semraft.training.monitor.monitor import Monitor
from semraft.training.state import TrainingState, checkpoints_of, link_checkpoint

SOUND_KEPT = 3
"""Checkpoints kept to go back to, beside those of validations."""


def goes_back(monitor: Monitor, state: TrainingState) -> bool:
    """Does what the configuration wants of a run whose verdict names a cause; all processes call it together.

    Only of causes that are acted on (`diagnosis.rollback.acted_on`).

    Returns:
        Whether last.pt is now the last sound checkpoint, from which the run is to be resumed.

    Raises:
        TrainingFailed: The run is to stop, or can't go back.
    """
    device = next(state.model.parameters()).device
    # The first process alone has verdicts. It decides and moves files; the others wait for the outcome.
    cause = acted_on(monitor.config, monitor.verdict) if monitor.verdict else None
    if not largest_over_processes(torch.tensor(float(cause is not None), device=device)):
        return False
    reason = _stop_or_go_back(monitor, cause, state.step) if cause else ""
    if largest_over_processes(torch.tensor(float(bool(reason)), device=device)):
        raise TrainingFailed(reason or "the run went wrong: its first process says how")
    return True


def _stop_or_go_back(monitor: Monitor, cause: Finding, step: int) -> str:
    """Goes back, as far as files are concerned; or returns why the run stops."""
    run, config = monitor.run, monitor.config
    what = f"{cause.name} since step {cause.first_step}: {cause.evidence}"
    checkpoints, before = sound_checkpoints(run), read_rollbacks(run)
    rollback = plan(config, cause, step, checkpoints) if config.when_worse in GOES_BACK else None
    if rollback is None or len(before) == MAX_ROLLBACKS:
        monitor.judge(stopped=True)
        if config.when_worse == "stop":
            return f"stopped at step {step}, as --when-worse stop says: {what}"
        why = f"after {MAX_ROLLBACKS} rollbacks" if rollback else "and no checkpoint is from before that"
        return f"stopped at step {step}, {why}: {what}"
    best = run / directory.CHECKPOINTS / "best.pt"
    for path in [checkpoints.pop(saved) for saved in sorted(checkpoints) if saved > rollback.step]:
        if best.exists() and directory.is_same_file(best, path):
            best.unlink()
        path.unlink()
    if not best.exists():
        _link_best(run, checkpoints)
    link_checkpoint(checkpoints[rollback.step], "last.pt")
    directory.append_line(run / directory.ROLLBACKS, asdict(rollback))
    print(f"! {run} {rollback.text()}", file=sys.stderr)
    return ""


def _link_best(run: Path, checkpoints: dict[int, Path]) -> None:
    """Link best.pt to the checkpoint with the best validation score, if any of them was validated."""
    if best := best_score(scores for step, scores in read_scores(run).items() if step in checkpoints):
        link_checkpoint(checkpoints[best.step], "best.pt")


def keep_start(state: TrainingState, run: Path, config: RunConfig) -> None:
    """Keeps a checkpoint of the weights before the first step, where a run may go back to them."""
    if config.when_worse in GOES_BACK:
        state.save(run / directory.CHECKPOINTS / "sound-000000.pt", config)


def keep_sound(run: Path, step: int, config: RunConfig) -> None:
    """Keeps last.pt under its step's number too, where a run may go back to it."""
    if config.when_worse not in GOES_BACK:
        return
    link_checkpoint(run / directory.CHECKPOINTS / "last.pt", f"sound-{step:06d}.pt")
    for path in checkpoints_of(run, "sound")[1:-SOUND_KEPT]:  # The first is the start.
        path.unlink()
