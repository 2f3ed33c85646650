"""Search a folder for the files of other training code."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from semraft.config import load_config
from semraft.runs.checkpoints import kept_checkpoints
from semraft.runs.directory import CONFIG, ENVIRONMENT, METRICS, PULSE
from semraft.runs.find import find_runs, is_run
from semraft.runs.request import WEIGHTS_SUFFIXES
from semraft.runs.study_layout import STUDY
from semraft.storage.shipped import hugging_face

WEIGHTS_ENDINGS = (*WEIGHTS_SUFFIXES, ".pth.tar", *hugging_face.FILES)


def find_own_runs(folder: Path) -> list[Path]:
    """Return the runs of semraft in a folder, without the folders in which other code has a config.json."""
    with suppress(ValueError):
        return list(filter(is_own_run, find_runs(folder)))
    return []


def find_foreign_files(folder: Path) -> Iterator[Path]:
    """Yield the files in and below a folder that are not hidden, and belong to no run or study of semraft."""
    seen = set()
    for parent, subfolders, files in os.walk(folder, followlinks=True):
        place = Path(parent).resolve()
        if place in seen or STUDY in files or is_own_run(Path(parent)):
            subfolders.clear()
            continue
        seen.add(place)
        subfolders[:] = sorted(name for name in subfolders if not name.startswith("."))
        yield from (Path(parent, name) for name in sorted(files) if not name.startswith("."))


def find_foreign_weights(folder: Path) -> list[str]:
    """Return the files of weights among `find_foreign_files`."""
    return [str(file) for file in find_foreign_files(folder) if file.name.endswith(WEIGHTS_ENDINGS)]


def holds_several_weights(path: Path) -> bool:
    """Return whether a path is a study or a folder of runs or checkpoints, and stands for several files."""
    if not os.path.isdir(path) or kept_checkpoints(path) or hugging_face.file_in(path):
        return False
    if is_own_run(path) or (path / "last.pt").is_file():
        return False
    return (path / STUDY).is_file() or bool(find_own_runs(path) or find_foreign_weights(path))


def is_event_file(path: Path) -> bool:
    """Return whether TensorBoard would read a file."""
    return "tfevents" in path.name and not path.name.endswith(".profile-empty")


def is_own_run(folder: Path) -> bool:
    """Return whether semraft wrote a folder. Without files of other code, it counts as a corrupt run."""
    if (folder / PULSE).exists() or all((folder / name).exists() for name in (ENVIRONMENT, METRICS)):
        return True
    if not (folder / CONFIG).is_file():
        return False
    with suppress(ValueError):
        if is_run(folder) and load_config(folder / CONFIG):
            return True
    is_foreign = any(file.name.endswith(WEIGHTS_ENDINGS) or is_event_file(file) for file in folder.rglob("*"))
    return (folder / ENVIRONMENT).exists() or not is_foreign
