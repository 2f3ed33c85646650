"""The choice of the label files in a folder, which may also hold other outputs."""

import re
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import get_args

from semraft.config.formats import FORMATS
from semraft.config.label_models import MaskFormat, TextFormat
from semraft.data.frames import IMAGES, files_below
from semraft.data.objects.boxes.text_files import NOT_XML
from semraft.data.objects.doubts import Doubt
from semraft.data.objects.files.matching import InputFrames
from semraft.data.objects.masks.images import NotAMask, read_pixels, to_values
from semraft.storage.output_folder import written_before
from semraft.system.notices import option

INSTANCES_FOLDER = "instances"
"""The folder in which `semraft label` writes the instance images."""
MASK_SUFFIXES, TEXT_SUFFIXES = (*IMAGES, ".pgm", ".npy"), (".json", ".txt", ".csv", ".tsv")
_OTHER_FILES = re.compile(
    r"(?i)readme|metadata|notes|class(es|_names)|label_?(map|col)|(train|val|pairs|labels)\.[tc]"
)
"""Matches the names of other files that tools write beside labels."""
_SETTINGS = "_settings.json"
_LABEL_OUTPUTS = "objects", "moving", "labels", "colmap"
"""The formats of `predict` that can serve as labels, from the most to the least informative."""


def list_label_files(path: Path, frames: InputFrames, stated: str) -> tuple[Path, list[Path]]:
    """Return the folder to which names are relative, and the label files, which are all of one kind."""
    if path.is_file():
        return path.parent, [path]
    folder = path / INSTANCES_FOLDER if (path / INSTANCES_FOLDER).is_dir() else path
    suffixes = (MASK_SUFFIXES if stated not in get_args(TextFormat) else ()) + (
        TEXT_SUFFIXES if stated not in get_args(MaskFormat) else ()
    )
    files = _without_frames([folder / name for name in files_below(folder)], folder, frames)
    outputs = _find_outputs(files, folder)
    files = [file for file in files if file.suffix.lower() in suffixes and not _is_other_file(file)]
    if not files:
        hint = f". {NOT_XML}" if any(folder.rglob("*.xml")) else ""
        raise ValueError(f"holds no label files ({', '.join(suffixes)}){hint}")
    others = [file for file in files if file not in outputs]
    by_format = _sort_outputs([file for file in files if file in outputs])
    if not others or any(len(format_files) > len(others) for format_files in by_format.values()):
        return folder, _choose_outputs(by_format)
    by_suffix = defaultdict(list)
    for file in others:
        by_suffix[file.suffix.lower()].append(file)
    kinds = sorted(by_suffix, key=lambda key: (-len(by_suffix[key]), suffixes.index(key)))
    labels = (key for key in kinds if len(kinds) > 1 and not _is_photograph(by_suffix[key][0]))
    files = by_suffix[next(labels, kinds[0])]
    # Cityscapes keeps three label images of each frame in one folder.
    return folder, [file for file in files if file.stem.endswith("_instanceIds")] or files


def _without_frames(files: list[Path], folder: Path, frames: InputFrames) -> list[Path]:
    """Leave out the frames, which may lie among their labels."""
    images = [frame for frame in frames.all if isinstance(frame, Path)] if frames.video is None else []
    places = {image.parent for image in images}
    if not any(place.resolve().is_relative_to(folder.resolve()) for place in places):
        return files
    frame_paths = {image.resolve() for image in images}
    return [file for file in files if file.resolve() not in frame_paths]


def _is_other_file(file: Path) -> bool:
    return file.suffix.lower() in TEXT_SUFFIXES and bool(_OTHER_FILES.match(file.name))


def _find_outputs(files: Sequence[Path], folder: Path) -> set[Path]:
    """Return the files that `predict` wrote. A copy of its folder may lack the record of these files."""
    places = {file.parent for file in files if file.name.endswith(_SETTINGS)}
    copies = {place for place in places if not written_before(place)}
    recorded = {place / name for place in {folder, *places} for name in written_before(place)}
    endings = (_SETTINGS, *(ending for kind in FORMATS.values() for ending in kind.endings))
    named = {file for file in files if file.name.endswith(endings)}
    # The flow's ending `.npy` says nothing by itself.
    return {file for file in named if file in recorded or (file.parent in copies and file.suffix != ".npy")}


def _sort_outputs(files: Sequence[Path]) -> dict[str, list[Path]]:
    """Return the labels among the outputs of `predict`, by their format."""
    by_format = {}
    for name in _LABEL_OUTPUTS:
        endings = tuple(FORMATS[name].endings)
        if format_files := [file for file in files if file.name.endswith(endings)]:
            by_format[name] = format_files
    return by_format


def _choose_outputs(by_format: dict[str, list[Path]]) -> list[Path]:
    if not by_format:
        raise ValueError(f"holds outputs without objects: add `objects` to their {option('formats')}")
    return next(iter(by_format.values()))


def _is_photograph(file: Path) -> bool:
    try:
        if file.suffix.lower() in MASK_SUFFIXES:
            to_values(read_pixels(file))
    except (NotAMask, Doubt) as error:  # A doubt is raised again if the file is chosen.
        return isinstance(error, NotAMask)
    return False
