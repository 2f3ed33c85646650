"""The release whose rules a run follows: the one that began the run, or the one that began its study."""

from pathlib import Path

import semraft
from semraft.compat.resumed_data import ReleaseRules as ReleaseRules
from semraft.compat.resumed_data import release_number, rules_of_release
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.study_layout import RUNS, START, STUDY, Membership, outermost_study, study_of
from semraft.storage.records import read_json


def rules_of_run(run: Path, resume: bool) -> ReleaseRules:
    """Return the rules of a resumed run, or of a new run in this folder."""
    if resume and (run / ENVIRONMENT).exists():
        return rules_of_release(_recorded_release(run / ENVIRONMENT))
    if not (study := study_of(run)):
        return rules_of_release(semraft.__version__)
    # The record also holds while the study's only run starts again, and thus has no files.
    recorded = _release_of_study(outermost_study(study))
    return rules_of_release(recorded) if recorded else rules_of_study(study)


def rules_of_study(folder: Path) -> ReleaseRules:
    """Return the rules of all runs of a study and its starts. Until a run has begun, they are today's."""
    folder = outermost_study(folder)
    begun = _environment_files(folder)
    if not begun:
        return rules_of_release(semraft.__version__)
    recorded = _release_of_study(folder)
    # Before 0.9.0, only the runs recorded their release.
    return rules_of_release(recorded or min(map(_recorded_release, begun), key=release_number))


def _release_of_study(folder: Path) -> str | None:
    return read_json(folder / STUDY, Membership).get("release") if (folder / STUDY).exists() else None


def _environment_files(study: Path) -> list[Path]:
    of_start = _environment_files(study / START) if (study / START).is_dir() else []
    return [*of_start, *study.glob(f"{RUNS}/*/{ENVIRONMENT}")]


def _recorded_release(path: Path) -> str:
    environment = read_json(path, dict)
    return str(environment.get("release") or environment.get("semraft") or semraft.__version__)
