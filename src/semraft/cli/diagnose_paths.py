"""The arguments of `semraft diagnose`, sorted into runs and checkpoints by what each path holds."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from semraft.runs.foreign.curves import find_curve_files
from semraft.runs.foreign.files import WEIGHTS_ENDINGS, find_foreign_weights, find_own_runs
from semraft.storage.paths import expand_home
from semraft.storage.shipped import hugging_face, shipped_names
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import warn


@dataclass(slots=True)
class Targets:
    """What the arguments name."""

    runs: list[Path] = field(default_factory=list)
    checkpoints: list[str] = field(default_factory=list)
    curves: list[Path] = field(default_factory=list)
    """The event files and the CSV exports of other code."""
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
        runs = find_own_runs(path)
        files = find_foreign_weights(path)
        curves = [] if runs else find_curve_files(path)
        if runs or files or curves:
            targets.curves += curves
            targets.runs += runs
            targets.checkpoints += files
            targets.beside_runs.update(files if runs or curves else ())
        elif _names_weights(name) or (len(names) > 1 and hugging_face.is_repository(name)):
            targets.checkpoints.append(name)
        elif path.is_dir():
            unrelated.append(f"{name} is not a run, and holds no runs, curves or files of weights")
        elif path.exists():
            unrelated.append(f"{name} is neither a run nor a file of weights")
        else:
            hint = ": if the shell does not expand patterns, pass the folder" if "*" in name else ""
            targets.missing[name] = f"{name} does not exist{hint}"
    if not (targets.runs or targets.checkpoints or targets.curves):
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
