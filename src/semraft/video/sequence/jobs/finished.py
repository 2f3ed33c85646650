"""Find the job that another version of semraft or torch has finished for the same call."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from semraft.compat.job_keys import match_older_job
from semraft.inference.identity.networks import NetworkIdentity, fingerprint_of
from semraft.inference.identity.requests import EDITS, find_changes
from semraft.inference.loading import load
from semraft.inference.objects import ObjectSource
from semraft.inference.settings import Settings
from semraft.system.notices import option
from semraft.video.sequence.jobs.clips import Clip
from semraft.video.sequence.jobs.identity import Description, JobKey, versions_of
from semraft.video.sequence.jobs.job_options import JobOptions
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
    is_certain: bool
    """False if its weights and settings could not all be compared."""

    def describe(self, name: str) -> str:
        """Return the notice that its results are kept."""
        caveat = ""
        if not self.is_certain:
            caveat = ", perhaps with other weights or settings, which cannot be checked with a new torch"
        return (
            f"{name}: keeping the {self.progress.done} pairs that {self.maker} has finished{caveat}: "
            f"{option('restart')} would predict them again with the present method"
        )


def find_finished(
    workspace: Workspace,
    now: Description,
    identity: NetworkIdentity,
    clip: Clip,
    options: JobOptions,
    settings: Settings,
    source: ObjectSource | None,
) -> FinishedJob | None:
    """Return the finished job that differs from the described one only in its version, if there is one.

    Raises:
        ValueError: The call has other weights than the included ones, and they cannot be compared with the
            weights of a finished job.
    """
    uncertain = None
    for folder, progress, stored in _finished_jobs(workspace):
        key = JobKey(*folder.name.split("-"))
        if identity.edits and EDITS not in stored.get("request", {}):
            continue  # Its release recorded no edits, so its flow may be older than the present ones.
        if "request" in stored:
            is_same = not any(
                find_changes(stored.get(part, {}), now[part]) for part in ("request", "outputs")
            )
            if is_same and versions_of(stored) != versions_of(now):
                maker = "semraft {} (method {}, torch {})".format(*versions_of(stored))
                return FinishedJob(key, progress, maker, is_certain=True)
            continue
        finished_s = (folder / PROGRESS).stat().st_mtime
        if older := match_older_job(key, stored, finished_s, now, identity, clip, options, settings, source):
            job = FinishedJob(key, progress, f"semraft {older.version}", older.is_certain)
            if job.is_certain:
                return job
            uncertain = job
    if uncertain is not None and identity.weights != fingerprint_of(load()):
        workspace.remove()
        raise ValueError(
            f"{options.home} holds the results of {uncertain.maker} for {clip.name}, whose weights cannot be "
            f"compared with the given weights since torch was installed again: pass {option('restart')} to "
            f"replace the results, or choose another {option('out')}"
        )
    return uncertain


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
