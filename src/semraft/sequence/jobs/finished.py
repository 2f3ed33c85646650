"""Find the job that another version of semraft or torch has finished for the same call."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import torch

from semraft.inference.settings import Settings
from semraft.notices import option
from semraft.objects import ObjectSource
from semraft.sequence.jobs.clips import Clip
from semraft.sequence.jobs.identity import Description, JobKey, NetworkIdentity, versions_of
from semraft.sequence.jobs.job_options import JobOptions
from semraft.sequence.jobs.older_keys import (
    has_key_of_0_3,
    has_network_of_0_4,
    has_options_of_0_4,
    has_outputs_of_0_3,
)
from semraft.sequence.jobs.resume import PROGRESS, SETTINGS, Progress, Workspace
from semraft.sequence.writers.overlay import OverlayState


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
    """False if its settings could not all be compared."""

    def describe(self, name: str) -> str:
        """Return the notice that its results are kept."""
        doubt = (
            "" if self.is_certain else ", whose settings cannot be checked with this installation of torch"
        )
        return (
            f"{name}: keeping the {self.progress.done} pairs that {self.maker} has finished{doubt}: "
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
    """Return the finished job that differs from the described one only in its version, if there is one."""
    for folder, progress, stored in _finished_jobs(workspace):
        key = JobKey(*folder.name.split("-"))
        if "request" in stored:
            is_same = (stored["request"], stored.get("outputs")) == (now["request"], now["outputs"])
            if is_same and versions_of(stored) != versions_of(now):
                maker = "semraft {} (method {}, torch {})".format(*versions_of(stored))
                return FinishedJob(key, progress, maker, is_certain=True)
            continue
        # The digest of the network includes files of torch, which a new installation may have changed.
        finished_s = (folder / PROGRESS).stat().st_mtime
        has_new_torch = Path(torch.__file__).stat().st_ctime > finished_s
        if stored:
            values = stored.get("settings", {})
            is_certain = has_network_of_0_4(values, identity)
            is_same = stored.get("outputs") == now["outputs"] and has_options_of_0_4(
                values, now, options, source
            )
            if is_same and (is_certain or has_new_torch):
                return FinishedJob(key, progress, "semraft 0.4.0", is_certain)
        elif has_outputs_of_0_3(key, clip, options):
            is_certain = has_key_of_0_3(key, now, identity, clip, options, settings, source)
            is_unchanged = all(file.stat().st_mtime < finished_s for file in clip.files if file.exists())
            if is_certain or (has_new_torch and is_unchanged):
                return FinishedJob(key, progress, "semraft 0.3.0", is_certain)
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
