"""The names of a run's checkpoints. Any other file in their folder belongs to the user."""

import filecmp
import re
from pathlib import Path

from semraft.system.files import when_closed

CHECKPOINTS = "checkpoints"
LAST = f"{CHECKPOINTS}/last.pt"
BEST = f"{CHECKPOINTS}/best.pt"
UNTRAINED = f"{CHECKPOINTS}/sound-000000.pt"
"""The initial weights of a run that may be rolled back."""


def checkpoint_name(step: int) -> str:
    """Return the file name of the checkpoint of a validated step."""
    return f"step-{step:06d}.pt"


def numbered_checkpoints(run: Path, kind: str) -> dict[int, Path]:
    """Return a run's checkpoints named KIND-NNNNNN.pt by their step, in ascending order."""
    by_step = {}
    for path in (run / CHECKPOINTS).glob(f"{kind}-*.pt"):
        if match := re.fullmatch(rf"{kind}-(\d{{6,}})\.pt", path.name):
            by_step[int(match[1])] = path
    return dict(sorted(by_step.items()))


def checkpoints_of(run: Path, kind: str) -> list[Path]:
    """List a run's checkpoints named KIND-NNNNNN.pt, sorted by step."""
    return list(numbered_checkpoints(run, kind).values())


def kept_checkpoints(run: Path) -> list[Path]:
    """List all checkpoints that a run has written and still has, except for UNTRAINED."""
    paths = [run / LAST, run / BEST, *checkpoints_of(run, "step"), *checkpoints_of(run, "sound")]
    return [path for path in paths if path.exists() and path != run / UNTRAINED]


def is_last_validated(run: Path, step: int) -> bool:
    """Return whether last.pt is the checkpoint that the validation at `step` has written."""
    validated = run / CHECKPOINTS / checkpoint_name(step)
    return validated.exists() and (run / LAST).exists() and is_same_file(validated, run / LAST)


def is_same_file(one: Path, other: Path) -> bool:
    """Return whether two paths refer to the same file or to files with identical content."""
    # Windows refuses to open a file at the moment at which it is replaced.
    return when_closed(lambda: one.samefile(other) or filecmp.cmp(one, other, shallow=False))
