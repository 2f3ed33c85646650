"""The release that began a run or a study. Both always continue under the rules of the present release."""

import re
from pathlib import Path

import semraft
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.study_layout import RUNS, START, STUDY, Membership, outermost_study
from semraft.storage.records import read_json

_SELECTS_PAIRS_ALIKE_SINCE = (0, 11)
_SEPARATES_VALIDATION_SINCE = (0, 20)


def release_of_run(run: Path) -> str:
    """Return the release that began a run. A run without records begins with the present one."""
    environment = read_json(run / ENVIRONMENT, dict) if (run / ENVIRONMENT).exists() else {}
    return str(environment.get("release") or environment.get("semraft") or semraft.__version__)


def release_of_study(folder: Path) -> str:
    """Return the release that began the first run of a study or of its starts."""
    folder = outermost_study(folder)
    runs = begun_runs(folder)
    if not runs:
        return semraft.__version__
    # Before 0.9.0, only the runs recorded their release.
    recorded = read_json(folder / STUDY, Membership).get("release") if (folder / STUDY).exists() else None
    return recorded or min(map(release_of_run, runs), key=_release_number)


def describe_other_release(release: str) -> str:
    """Return the notice for a run or a study that another release began, or "" if the present one did."""
    if release == semraft.__version__:
        return ""
    return f"semraft {release} began this training, which continues under the rules of {semraft.__version__}"


def selected_other_pairs(release: str) -> bool:
    """Return whether a release could select other pairs from the same files than the present one does."""
    return _release_number(release) < _SELECTS_PAIRS_ALIKE_SINCE


def validated_on_training_pairs(release: str) -> bool:
    """Return whether a release let training pairs count as validation. Its runs and studies keep them."""
    return _release_number(release) < _SEPARATES_VALIDATION_SINCE


def _release_number(release: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", release)[:2]))


def begun_runs(study: Path) -> list[Path]:
    """Return the runs of a study and of its starts that have written their records."""
    of_start = begun_runs(study / START) if (study / START).is_dir() else []
    return [*of_start, *(file.parent for file in study.glob(f"{RUNS}/*/{ENVIRONMENT}"))]
