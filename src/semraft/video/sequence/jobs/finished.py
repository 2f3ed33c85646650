"""Find the job that another version of semraft or torch has finished for the same call."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from semraft.inference.identity.requests import EDITS, find_changes
from semraft.system.notices import option
from semraft.video.sequence.jobs.identity import Description, JobKey, versions_of
from semraft.video.sequence.jobs.resume import PROGRESS, SETTINGS, Progress, Workspace
from semraft.video.sequence.writers.overlay import OverlayState


@dataclass(frozen=True)
class _Scale:
    fastest_px: float


@dataclass(frozen=True)
class _Outcome:
    """The fields of `Progress` that a finished job needs, and that every release has stored alike."""

    done: int
    report: dict[str, Any]
    counts: dict[str, int] = field(default_factory=dict)
    table_bytes: dict[str, int] = field(default_factory=dict)
    overlay: _Scale | None = None
    overlay_digest: str = ""


class FinishedJob(NamedTuple):
    """A job of another version that has done what the present call asks for."""

    key: JobKey
    progress: Progress
    maker: str
    """The version that has made it."""

    def describe(self, name: str) -> str:
        """Return the notice that its results are kept."""
        return (
            f"{name}: keeping the {self.progress.done} pairs that {self.maker} has finished: "
            f"{option('restart')} would predict them again with the present method"
        )


def find_finished(workspace: Workspace, now: Description) -> FinishedJob | None:
    """Return the finished job that differs from the described one only in its version, if there is one.

    Raises:
        ValueError: A finished job on this input has recorded too little to be compared.
    """
    is_unknown = False
    for folder, progress, stored in _finished_jobs(workspace):
        if "request" not in stored or (now["request"][EDITS] and EDITS not in stored["request"]):
            is_unknown = True
            continue
        is_same = not any(find_changes(stored.get(part, {}), now[part]) for part in ("request", "outputs"))
        if is_same and versions_of(stored) != versions_of(now):
            maker = "semraft {} (method {}, torch {})".format(*versions_of(stored))
            return FinishedJob(JobKey(*folder.name.split("-")), progress, maker)
    if is_unknown:
        workspace.remove()
        raise ValueError(
            f"{workspace.path.parents[1]} holds results for {now['outputs']['name']} from an earlier version "
            f"of semraft, which cannot be compared with this job: pass {option('restart')} to replace them, "
            f"or choose another {option('out')}"
        )
    return None


def _finished_jobs(workspace: Workspace) -> Iterator[tuple[Path, Progress, Description]]:
    """Yield the other finished jobs on an input. Release 0.3.0 stored no description."""
    for folder in sorted(workspace.list_others()):
        with suppress(OSError, ValueError, TypeError):
            outcome = msgspec.msgpack.decode((folder / PROGRESS).read_bytes(), type=_Outcome)
            stored = (
                dict(json.loads((folder / SETTINGS).read_bytes())) if (folder / SETTINGS).exists() else {}
            )
            overlay = None if outcome.overlay is None else OverlayState(outcome.overlay.fastest_px)
            yield folder, Progress(**vars(outcome) | {"overlay": overlay}), stored
