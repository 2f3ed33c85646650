"""The files of runs and studies that are truncated. A report names them, and shows all that is intact."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from semraft.runs import directory
from semraft.runs.checkpoints import kept_checkpoints
from semraft.runs.directory import CONFIG, ENVIRONMENT, PAIRS
from semraft.runs.find import find_runs
from semraft.runs.foreign.files import is_event_file
from semraft.runs.pair_scores import scored_steps, scores_file
from semraft.runs.study_layout import INITIAL, INPUTS, JOBS, RUNS, STUDY
from semraft.storage.checksums import ends_within_a_record, is_truncated, is_whole
from semraft.storage.paths import absolute_path
from semraft.storage.records import DamagedFile
from semraft.system.notices import join_some

MAX_NAMED = 10
LOGS = (directory.METRICS, directory.FIXED_PAIRS, directory.PULSE, directory.HEALTH)
"""The files from which the outcome of a run follows."""
RECORDS = (
    *(CONFIG, ENVIRONMENT, *LOGS, directory.PER_SAMPLE, directory.SKIPPED, directory.VERDICT),
    *(directory.TIMES, directory.ROLLBACKS, directory.WEIGHTS),
)


def is_readable(run: Path) -> bool:
    """Return whether a run has the two files without which its scores mean nothing."""
    return is_whole(run / CONFIG) and is_whole(run / ENVIRONMENT)


def find_cut_files(folder: Path) -> list[str]:
    """Return the truncated files of a run, a study or a folder of runs, by their paths from its parent."""
    folder = folder.resolve()
    runs = list(folder.glob(f"{INITIAL}/{RUNS}/*"))
    with suppress(ValueError):  # No run has begun.
        runs += find_runs(folder)
    study = folder.parent if folder.name == RUNS else folder
    files = [study / STUDY, study / INPUTS, *study.glob(f"{JOBS}/*.json")]
    files += [file for run in runs for file in _list_own_files(run)]
    cut = []
    for file in files:
        with suppress(OSError):  # A training run may remove a file at any time.
            cut += [file.relative_to(study.parent).as_posix()] if is_truncated(file) else []
    return sorted(cut)


def find_cut_events(path: Path, files: Sequence[Path]) -> list[str]:
    """Return the truncated event files among those found at a path, by their paths from its parent."""
    cut = (file for file in filter(is_event_file, files) if ends_within_a_record(file))
    return [Path(absolute_path(path).name, file.relative_to(path)).as_posix() for file in cut]


def require_readable(run: Path) -> None:
    """Raise a DamagedFile if a run has lost a part of its settings."""
    for file in (run / CONFIG, run / ENVIRONMENT):
        if file.is_file() and is_truncated(file):
            raise DamagedFile(file, "is truncated, so the run cannot be read. Copy it again")


def _list_own_files(run: Path) -> list[Path]:
    """Return the files that semraft may have written into a run. Any other file belongs to the user."""
    scores = [scores_file(run, step) for step in scored_steps(run)]
    return [*(run / name for name in RECORDS), *run.glob(f"{PAIRS}/*/*.npz"), *scores, *kept_checkpoints(run)]


def describe_cut_files(names: Sequence[str]) -> str:
    """State the result of `find_cut_files`, and its remedy."""
    verb = "is truncated. Copy it" if len(names) == 1 else "are truncated. Copy them"
    text = f"{join_some(names, MAX_NAMED)} {verb} again, because the lost content is left out."
    if any(name.endswith(".jsonl") for name in names):
        text += " If a run was killed while it wrote its log, resume it instead."
    if any(name.endswith(f"/{STUDY}") for name in names):
        text += " The base and the deciding metric may therefore differ from the study's."
    return text
