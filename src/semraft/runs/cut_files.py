"""The files of runs and studies that are cut off. A report names them, and shows all that is intact."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.find import find_runs
from semraft.runs.study_layout import INITIAL, INPUTS, JOBS, RUNS, STUDY
from semraft.storage.checksums import is_cut_off, is_whole
from semraft.system.notices import join_some

MAX_NAMED = 10


def is_readable(run: Path) -> bool:
    """Return whether a run has the two files without which its scores mean nothing."""
    return is_whole(run / CONFIG) and is_whole(run / ENVIRONMENT)


def find_cut_files(folder: Path) -> list[str]:
    """Return the cut files of a run, a study or a folder of runs, by their paths from its parent."""
    folder = folder.resolve()
    runs = list(folder.glob(f"{INITIAL}/{RUNS}/*"))
    with suppress(ValueError):  # No run has begun.
        runs += find_runs(folder)
    study = folder.parent if folder.name == RUNS else folder
    files = [study / STUDY, study / INPUTS, *study.glob(f"{JOBS}/*.json")]
    files += [file for run in runs for file in run.rglob("[!.]*")]
    cut = []
    for file in files:
        with suppress(OSError):  # A training run may remove a file at any time.
            cut += [file.relative_to(study.parent).as_posix()] if is_cut_off(file) else []
    return sorted(cut)


def describe_cut_files(names: Sequence[str]) -> str:
    """State the result of `find_cut_files`, and its remedy."""
    verb = "is cut off. Copy it" if len(names) == 1 else "are cut off. Copy them"
    text = f"{join_some(names, MAX_NAMED)} {verb} again, because the lost content is left out."
    if any(name.endswith(".jsonl") for name in names):
        text += " If a run was killed while it wrote its log, resume it instead."
    if any(name.endswith(f"/{STUDY}") for name in names):
        text += " The base and the deciding metric may therefore differ from the study's."
    return text
