"""Search for the run directories in a study or in any other folder."""

import os
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

from semraft.runs.checkpoints import CHECKPOINTS, LAST, kept_checkpoints
from semraft.runs.directory import CONFIG, ENVIRONMENT, METRICS, PULSE, has_results
from semraft.runs.study_layout import STUDY
from semraft.storage.paths import PathName, absolute_path, expand_home
from semraft.storage.records import DamagedFile
from semraft.storage.shipped import hugging_face, shipped_names
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import warn


def find_runs(folder: Path) -> list[Path]:
    """Return the folder if it is a run directory, or else all run directories below it, sorted by path.

    Raises:
        ValueError: If the folder is not a run and contains no runs.
    """
    if (folder / CONFIG).is_file():
        return [folder]
    runs = []
    for parent, subfolders, files in os.walk(folder):
        if STUDY in files and "initial" in subfolders:  # It holds scores, but no training.
            subfolders.remove("initial")
        run_names = [name for name in subfolders if is_run(Path(parent, name))]
        runs += [Path(parent, name) for name in run_names]
        subfolders[:] = [name for name in subfolders if name not in run_names and not name.startswith(".")]
    if not runs:
        raise ValueError(
            f"{folder} is not a run, a study or a folder of runs: no {CONFIG} of a run was found"
        )
    return sorted(runs)


def find_compared_runs(folders: Sequence[Path]) -> list[Path]:
    """Return each run of some folders once. In a folder, those with `base` in their name come first."""
    by_folder = (sorted(find_runs(folder), key=lambda run: "base" not in run.name) for folder in folders)
    return list({run.resolve(): run for runs in by_folder for run in runs}.values())


def is_run(folder: Path) -> bool:
    """Return whether a folder is a run directory."""
    # Other tools also write files called config.json, so a second entry of a run must be present.
    others = (CHECKPOINTS, ENVIRONMENT, METRICS, PULSE)
    return os.path.isfile(folder / CONFIG) and any(os.path.exists(folder / name) for name in others)


def run_of(weights: Path) -> Path | None:
    """Return the run of a run's folder, of its folder of checkpoints, or of a checkpoint or a link to one."""
    if not os.path.exists(weights):
        return None
    for path in (absolute_path(weights), weights.resolve()):
        folder = path if path.is_dir() else path.parent
        if path.is_dir() and is_run(path):
            return path
        if (path.is_file() or folder.name == CHECKPOINTS) and is_run(folder.parent):
            return folder.parent
    return None


def is_built_in_name(text: str, other_names: Collection[str] = ()) -> bool:
    """Return whether a text names included or public weights, or is one of `other_names`."""
    return text in (*shipped_names(), *other_names) or find_downloadable(text) is not None


def spell_weights(weights: PathName, other_names: Collection[str] = ()) -> str:
    """Convert a user's weights to text, in which a run called `small` differs from the weights `small`.

    A `Path` means the run. A string means the built-in name, with a warning.
    """
    text = expand_home(weights)
    if not is_built_in_name(text, other_names) or not Path(text, LAST).is_file():
        return text
    if not isinstance(weights, str):
        return f"./{text}"
    warn(f"{text} is a built-in name, so the run in the folder {text} is not used: to use it, pass ./{text}")
    return text


def resolve_checkpoint(path: Path) -> Path:
    """Return the last checkpoint of a run directory, the weights in a Hugging Face folder, or a file itself.

    The last checkpoint is the one that the run's final validation and the study reports refer to.

    Raises:
        ValueError: If the path is a folder without a checkpoint, or belongs to a run that has failed.
    """
    if not path.is_dir():
        return path
    if (last := path / CHECKPOINTS / "last.pt").is_file():
        _refuse_failed_run(path)
        return last
    if kept := kept_checkpoints(path):
        raise ValueError(f"{last} does not exist: pass a checkpoint that the run has kept, such as {kept[0]}")
    if is_run(path) and has_results(path):
        raise ValueError(
            f"the checkpoints of {path} have been removed: restore {last}, or pass a weights file"
        )
    if is_run(path):
        raise ValueError(f"{path} has no checkpoint yet: {last} does not exist")
    if (path / "last.pt").is_file():
        _refuse_failed_run(absolute_path(path).parent)
        return path / "last.pt"
    if file := hugging_face.file_in(path):
        return file
    if (path / CONFIG).is_file():
        raise ValueError(f"{path} has no checkpoint yet: it holds neither {last} nor {hugging_face.FILES[0]}")
    try:
        example = find_runs(path)[0]
    except ValueError as error:
        raise ValueError(
            f"{path} is not a run and has no {hugging_face.FILES[0]}: pass a weights file"
        ) from error
    raise ValueError(f"{path} is a study or a folder of runs: pass one of its runs, such as {example}")


def _refuse_failed_run(run: Path) -> None:
    from semraft.runs.evidence import describe_failure  # NumPy would slow down `semraft --help`.

    failure = ""
    with suppress(DamagedFile):  # The weights do not depend on the records, and a report names the file.
        failure = describe_failure(run) if is_run(run) else ""
    if failure:
        raise ValueError(failure)


def own_weights_file(weights: str) -> Path | None:
    """Return the user's file that a value of `model.weights` names, if this process sees one."""
    if weights not in ("", *shipped_names()) and not find_downloadable(weights):
        with suppress(OSError, ValueError):  # A new run reports the cause.
            if (file := resolve_checkpoint(Path(weights))).is_file():
                return file
    return None
