"""Search for the run directories in a study or in any other folder."""

import os
from pathlib import Path

from semraft.runs.checkpoints import kept_checkpoints
from semraft.runs.directory import CHECKPOINTS, CONFIG, ENVIRONMENT, METRICS, PULSE, has_results
from semraft.shipped import hugging_face


def find_runs(folder: Path) -> list[Path]:
    """Return the folder if it is a run directory, or else all run directories below it, sorted by path.

    Raises:
        ValueError: If the folder is not a run and contains no runs.
    """
    if (folder / CONFIG).is_file():
        return [folder]
    runs = []
    for parent, subfolders, files in os.walk(folder):
        if "study.json" in files and "initial" in subfolders:  # It holds scores, but no training.
            subfolders.remove("initial")
        found = [name for name in subfolders if is_run(Path(parent, name))]
        runs += [Path(parent, name) for name in found]
        subfolders[:] = [name for name in subfolders if name not in found and not name.startswith(".")]
    if not runs:
        raise ValueError(
            f"{folder} is not a run, a study or a folder of runs: no {CONFIG} of a run was found"
        )
    return sorted(runs)


def is_run(folder: Path) -> bool:
    """Return whether a folder is a run directory."""
    # Other tools also write files called config.json, so a second entry of a run must be present.
    others = (CHECKPOINTS, ENVIRONMENT, METRICS, PULSE)
    return os.path.isfile(folder / CONFIG) and any(os.path.exists(folder / name) for name in others)


def resolve_checkpoint(path: Path) -> Path:
    """Return the last checkpoint of a run directory, the weights in a Hugging Face folder, or a file itself.

    The last checkpoint is the one that the run's final validation and the study reports refer to.

    Raises:
        ValueError: If the path is a folder without a checkpoint.
    """
    if not path.is_dir():
        return path
    if (last := path / CHECKPOINTS / "last.pt").is_file():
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
