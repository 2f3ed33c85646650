"""Find the job that another version of semraft or torch has finished with the same method."""

import json
from typing import NamedTuple

from semraft.inference.identity.requests import find_changes
from semraft.video.sequence.jobs.identity import Description, JobKey, versions_of
from semraft.video.sequence.jobs.resume import SETTINGS, Progress, Workspace, read_progress


class FinishedJob(NamedTuple):
    """A job of another version that has done what the present call asks for."""

    key: JobKey
    progress: Progress


def find_finished(workspace: Workspace, now: Description) -> FinishedJob | None:
    """Return the finished job that differs from the described one only in its version, if there is one."""
    for folder in sorted(workspace.list_others()):
        try:
            progress = read_progress(folder)
            stored = dict(json.loads((folder / SETTINGS).read_bytes()))
        except (OSError, ValueError, TypeError):
            continue
        has_method = stored.get("settings", {}).get("method_revision") == now["settings"]["method_revision"]
        is_same = not any(find_changes(stored.get(part, {}), now[part]) for part in ("request", "outputs"))
        if has_method and is_same and progress.report is not None and versions_of(stored) != versions_of(now):
            return FinishedJob(JobKey(*folder.name.split("-")), progress)
    return None
