"""The arguments of `semraft diagnose`, sorted into runs and checkpoints by what each path holds."""

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from semraft.config import load_config
from semraft.runs.directory import CONFIG, ENVIRONMENT, PULSE
from semraft.runs.find import find_runs, is_run
from semraft.runs.request import WEIGHTS_SUFFIXES
from semraft.storage.paths import expand_home
from semraft.storage.shipped import hugging_face, shipped_names
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import warn

WEIGHTS_ENDINGS = (*WEIGHTS_SUFFIXES, ".pth.tar", *hugging_face.FILES)


@dataclass(slots=True)
class Targets:
    """What the arguments name."""

    runs: list[Path] = field(default_factory=list)
    checkpoints: list[str] = field(default_factory=list)
    beside_runs: set[str] = field(default_factory=set)
    """The checkpoints that were only found in a folder of runs. An unusable one does not fail the command."""
    missing: dict[str, str] = field(default_factory=dict)
    """The message for each path that does not exist."""


def find_targets(names: Sequence[str]) -> Targets:
    """Sort the arguments. A log or another path that a shell pattern has matched is skipped with a warning.

    Raises:
        ValueError: No argument names a run or a checkpoint.
    """
    targets = Targets()
    unrelated = []
    for name in map(expand_home, names):
        path = Path(name)
        runs, files = _search(path) if path.is_dir() else ([], [])
        if runs or files:
            targets.runs += runs
            targets.checkpoints += files
            targets.beside_runs.update(files if runs else ())
        elif _names_weights(name) or (len(names) > 1 and hugging_face.is_repository(name)):
            targets.checkpoints.append(name)
        elif path.is_dir():
            unrelated.append(f"{name} is not a run, and holds neither runs nor files of weights")
        elif path.exists():
            unrelated.append(f"{name} is neither a run nor a file of weights")
        else:
            hint = ": if the shell does not expand patterns, pass the folder" if "*" in name else ""
            targets.missing[name] = f"{name} does not exist{hint}"
    if not (targets.runs or targets.checkpoints):
        raise ValueError("; ".join([*targets.missing.values(), *unrelated]))
    for reason in unrelated:
        warn(f"skipped: {reason}")
    targets.runs = list(dict.fromkeys(targets.runs))
    targets.checkpoints = list(dict.fromkeys(targets.checkpoints))
    return targets


def _names_weights(name: str) -> bool:
    """Return whether an argument is a name of `semraft weights`, or a file that is meant to hold weights."""
    if name in shipped_names() or find_downloadable(name):
        return True
    if not Path(name).is_file():
        return False
    if name.endswith(WEIGHTS_ENDINGS):
        return True
    with open(name, "rb") as file:
        start = file.read(10)
    # torch writes a zip file or a pickle. A safetensors file begins with a length and JSON.
    return start.startswith((b"PK", b"\x80")) or start[8:] == b'{"'


def _search(folder: Path) -> tuple[list[Path], list[str]]:
    """Return the runs in a folder, and the files of weights that belong to no run or study."""
    runs = []
    with suppress(ValueError):
        runs = [run for run in find_runs(folder) if not _is_of_other_code(run)]
    return runs, list(_find_weights(folder, runs))


def _is_of_other_code(folder: Path) -> bool:
    """Return whether a folder with a config.json holds the weights of other code, and is not a run."""
    if (folder / ENVIRONMENT).exists() or (folder / PULSE).exists() or not any(_find_weights(folder, ())):
        return False
    try:
        load_config(folder / CONFIG)
    except ValueError:
        return True
    return not is_run(folder)


def _find_weights(folder: Path, runs: Collection[Path]) -> Iterator[str]:
    for parent, subfolders, files in os.walk(folder):
        if Path(parent) in runs or "study.json" in files:
            subfolders.clear()
            continue
        subfolders[:] = sorted(name for name in subfolders if not name.startswith("."))
        for name in sorted(files):
            if name.endswith(WEIGHTS_ENDINGS) and not name.startswith("."):
                yield str(Path(parent, name))
