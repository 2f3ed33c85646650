"""A set of text or JSON files of detections, and the decisions that need all of them."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path

import numpy as np
import yaml

from semraft.config.label_models import ObjectOptions
from semraft.data.frames import IMAGES
from semraft.data.objects.boxes.box_rows import MOT_TRUTHS
from semraft.data.objects.boxes.box_tables import LIST, TABLE
from semraft.data.objects.boxes.json_files import read_json_file
from semraft.data.objects.boxes.text_files import find_yolo_layout, read_text_file, read_user_text
from semraft.data.objects.checks import paint_checked
from semraft.data.objects.class_names import read_class_names
from semraft.data.objects.detections import (
    MAX_OBJECTS,
    MIN_SCORE,
    Detection,
    DetectionFile,
    is_wanted,
    remove_repeats,
    require_ordered,
)
from semraft.data.objects.doubts import doubt
from semraft.data.objects.files.matching import FrameKey, InputFrames, LabelNames, find_named_labels
from semraft.sample import DamagedFile, spread
from semraft.sample.instances import Instances, Size
from semraft.storage.paths import absolute_path, find_in_any_case
from semraft.storage.table_rows import as_damaged, report_unknown
from semraft.system.notices import option, warn

CLASS_LISTS = ("classes.txt", "obj.names", "labels.txt", "class_names.txt", "data.yaml", "dataset.yaml")
SAMPLED_FRAMES = 8
"""The number of frames, spread over the input, from which the encoding is recognized."""
MAX_UNGROUPED_FRAC = 0.1
"""labelme's groups join the parts of an object. They are track ids only if nearly every object has one."""
EDGE_PX = 0.6
"""A box that a detector has clipped ends this close to the edge of the frame, after rounding."""
_NUMBERED = ("YOLO", "MOT with", *MOT_TRUTHS)
"""The starts of the formats whose classes a list names."""


class DetectionFiles:
    """Text or JSON files, each for one frame or for a whole sequence."""

    def __init__(self, folder: Path, files: list[Path], options: ObjectOptions, frames: InputFrames) -> None:
        self.options = options
        self._stated = "auto" if options.objects_format == "boxes" else options.objects_format
        self.formats: dict[str, None] = {}
        self.class_list = _find_class_list(folder, files)
        self.yolo = find_yolo_layout(files, self._stated)
        self.classes: dict[str, str] = {}
        self.has_numbered_list = False
        if self.class_list:
            self.classes = self._read_classes(self.class_list, files)
        files = self._choose_tables(folder, files, frames)
        self.files: dict[str, Path] = {}
        self.held: dict[str, list[Detection]] = {}
        """The detections of files that hold many frames. Other files are read again when they are needed."""
        self.counts: dict[str, tuple[int, int]] = {}
        """The number of detections under each name, before and after filtering by score and class."""
        self.reasons: set[str] = set()
        """Why detections were left out."""
        self.found_classes = Counter[str]()
        self.images: set[str] = set()
        """The names that stand for images which a file lists, and not for the file itself."""
        own_tables = {}
        empty: list[str] = []
        unnamed: set[str] = set()
        tally = Counter[str]()
        are_rows, first_number, xy_boxes = False, None, []
        for file in files:
            content, stem = self._read(file), file.relative_to(folder).with_suffix("").as_posix()
            self.formats[content.format] = None
            if content.warning:
                warn(f"{file}: {content.warning}")
            if content.frame_names is not None:
                own_tables[stem] = {name: f"{stem}/{key}" for key, name in content.frame_names.items()}
            # Among files of one image each, the file's own name is more reliable than a copied column.
            is_single_image = len(files) > 1 and len(content.frames) == 1 and content.format in (TABLE, LIST)
            for key, detections in content.frames.items():
                name = stem
                if isinstance(key, str) and not is_single_image:
                    name = key.replace("\\", "/").lstrip("/")
                    name = name[: name.rfind(".")] if name.lower().endswith(IMAGES) else name
                    self.images.add(name)
                elif isinstance(key, int):
                    name = f"{stem}/{key}"
                    are_rows, first_number = True, content.first_number
                if len(detections) > MAX_OBJECTS:
                    raise DamagedFile(
                        file,
                        f"frame {key or stem} has {len(detections)} objects, but the limit is {MAX_OBJECTS}",
                    )
                if name in self.files:
                    raise ValueError(
                        f"both {self.files[name]} and {file} have the frame {name}: pass one of them"
                    )
                wanted = self._select(detections)
                place = file.name if key is None else f"frame {key} of {file.name}"
                self.files[name] = file
                self.counts[name] = sum(detection.has_area for detection in detections), len(wanted)
                self.reasons.update(filter(None, map(self._find_objection, detections)))
                self.found_classes.update(detection.name for detection in detections)
                unnamed.update(
                    detection.name for detection in detections if detection.name == detection.number
                )
                tally["reversed"] += sum(detection.is_reversed for detection in detections)
                tally["untracked"] += sum(detection.track < 0 for detection in detections)
                tally["scored"] += sum(detection.score is not None for detection in detections)
                tally["confident"] += any(_reaches(detection, MIN_SCORE) for detection in detections)
                empty += [place for detection in detections if not detection.has_area]
                tally["tracked"] += sum(detection.track >= 0 for detection in remove_repeats(wanted)[0])
                xy_boxes += [detection.box for detection in wanted if content.has_plain_xy]
                if key is not None:
                    self.held[name] = wanted
        # An empty file among tables, or as the only file, is the table of a drive without objects.
        has_tables = are_rows or len(files) == 1
        names = [name for name in self.files if not has_tables or self.counts[name][0] or name in self.held]
        self.names = LabelNames(names, are_rows, first_number, own_tables=own_tables)
        require_ordered(tally["reversed"], total := self.found_classes.total())
        self.are_centers = bool(xy_boxes) and _are_centers(np.array(xy_boxes), frames.size, options)
        self.has_scores = tally["scored"] > 0
        if self.has_scores and not tally["confident"] and options.min_score is None:
            remedy = f"pass a lower {option('min_score')}, or remove the scores"
            doubt(f"all scores are below {MIN_SCORE}, which leaves no object", remedy)
        self.has_untitled_sizes = any(re.match(r"MOT(?!S)|COCO", kind) for kind in self.formats)
        self.has_tracks = "labelme" not in self.formats or tally["untracked"] <= MAX_UNGROUPED_FRAC * total
        self.has_usable_ids = self.has_tracks and tally["tracked"] > 0
        if len(files) == 1:
            report_unknown(files[0], content.unused, ("frame", "filename"))
        if self.classes and (unnamed := unnamed - set(self.classes.values())):
            warn(f"{self.class_list} has no name for the class {min(unnamed)}, which stays a number")
        if empty:
            warn(f"detections without area are left out: {len(empty)} of {total}, first in {empty[0]}")

    def _read_classes(self, path: Path, files: Sequence[Path]) -> dict[str, str]:
        """Return the name of each class number in a list."""
        if path.suffix.lower() == ".yaml":
            return _read_yaml_classes(path)
        contents = (content for content in map(self._read, files) if content.format.startswith(_NUMBERED))
        if (first := next(contents, None)) is None:
            return {}
        frames = (frame for content in chain([first], contents) for frame in content.frames.values())
        cells = (detection.number or detection.name for frame in frames for detection in frame)
        used = map(int, filter(str.isdecimal, cells))
        is_from_1 = first.format in MOT_TRUTHS  # These numbers are not the positions in a plain list.
        with as_damaged(path):
            entries = read_class_names(path, () if is_from_1 else used, first.format.startswith("YOLO"))
        if not entries:
            warn(f"{path} names no class, so the classes stay numbers: write one name in each line")
        self.has_numbered_list = any(entry.is_numbered for entry in entries)
        return {str(entry.number): entry.name for entry in entries}

    def _choose_tables(self, folder: Path, files: list[Path], frames: InputFrames) -> list[Path]:
        """Leave out the tables of other drives, whose frames may have the same names and numbers."""
        names = {file: file.relative_to(folder).with_suffix("").as_posix() for file in files}
        of_drives = find_named_labels(frames, names.values()).values()
        chosen = frozenset[str]().union(*of_drives)
        named = [file for file in files if names[file] in chosen]
        if len(named) in (0, len(files)) or not all(of_drives):
            return files
        # An empty file does not show whether the files are tables.
        content = self._read(next((file for file in (*named, *files) if file.stat().st_size > 2), named[0]))
        if len(content.frames) != 1 or content.frame_names:
            return named
        # The file of one frame may have the number of its drive by chance.
        return files if any(file.stem.isdigit() for file in named) else named

    def _read(self, file: Path) -> DetectionFile:
        """Read a file, and name the classes that it only numbers."""
        if file.suffix.lower() == ".json":
            return read_json_file(file)
        content = read_text_file(file, self._stated, self.yolo)
        names: dict[str, str] = {}
        if content.format in MOT_TRUTHS and self.has_numbered_list:
            names = self.classes
        elif content.format in MOT_TRUTHS:  # CVAT lists its classes, and MOTChallenge's are fixed.
            listed = self.classes.values() or MOT_TRUTHS[content.format]
            has_zero = any(
                detection.name == "0" for detections in content.frames.values() for detection in detections
            )
            names = {str(number): name for number, name in enumerate(listed, 0 if has_zero else 1)}
        elif content.format.startswith(("YOLO", "MOT with")):
            names = self.classes
        for detections in content.frames.values() if names else ():
            detections[:] = [
                detection._replace(name=names.get(detection.name, detection.name), number=detection.name)
                for detection in detections
            ]
        return content

    def _select(self, detections: list[Detection]) -> list[Detection]:
        return [box for box in detections if box.has_area and not self._find_objection(box)]

    def _find_objection(self, box: Detection) -> str:
        """Return why a detection is left out, or an empty string. Only a stated option is named."""
        min_score = self.options.min_score
        classes = self.options.object_classes
        if not _reaches(box, MIN_SCORE if min_score is None else min_score):
            return f"a score below {MIN_SCORE if min_score is None else option('min_score')}"
        if is_wanted(box.name, classes) or box.number in classes:
            return ""
        return f"a class outside {option('object_classes')}" if classes else "a class of the scenery"

    def prepare(self, labels: dict[FrameKey, list[str]]) -> tuple[list[FrameKey], str]:
        """Return the frames to sample and a description."""
        for frame, names in labels.items():
            if len(names) > 1:
                raise ValueError(f"both {names[0]} and {names[1]} fit the frame {frame}: remove one of them")
        total, kept = np.sum([self.counts[names[0]] for names in labels.values()] or [(0, 0)], axis=0)
        description = " and ".join(filter(None, self.formats)) or "empty files"
        if kept < total:
            reasons = " or ".join(sorted(self.reasons))
            classes = ", ".join(name or "none" for name, _ in self.found_classes.most_common(12))
            description += f" ({total - kept} of {total} left out for {reasons}; all classes: {classes})"
        return self.sample(labels), description

    def sample(self, labels: dict[FrameKey, list[str]]) -> list[FrameKey]:
        """Return some of the frames that have objects."""
        return spread([frame for frame, names in labels.items() if self.counts[names[0]][1]], SAMPLED_FRAMES)

    def detections(self, name: str) -> list[Detection]:
        """Return the detections under a name that the options keep."""
        if (detections := self.held.get(name)) is None:
            detections = self._select(self._read(self.files[name]).frames[None])
        if self.are_centers:
            detections = [
                detection._replace(box=tuple(_centered(np.array([detection.box]))[0]))
                for detection in detections
            ]
        return detections if self.has_tracks else [detection._replace(track=-1) for detection in detections]

    def read(self, names: Sequence[str], size: Size) -> Instances:
        """Return the objects of one frame."""
        instances = paint_checked(self.detections(names[0]), size, str(self.files[names[0]]))
        if self.has_usable_ids and instances.track_ids is None:  # The tracker must leave room for later ids.
            return replace(instances, track_ids=np.full(instances.count, -1))
        return instances


def _reaches(detection: Detection, min_score: float) -> bool:
    return detection.score is None or detection.score >= min_score


def _find_class_list(folder: Path, files: Sequence[Path]) -> Path | None:
    """Return the list of classes beside the files or a YOLO dataset's YAML, if there is one."""
    whole = absolute_path(folder)
    places = dict.fromkeys((folder, files[0].parent, whole.parent))
    lists = [path for place in places for path in find_in_any_case(place, CLASS_LISTS)]
    if "labels" in whole.parts[-2:]:  # As in train/labels.
        lists += find_in_any_case(whole.parent.parent, ["data.yaml"])
    return next((path for path in lists if path not in files), None)


def _read_yaml_classes(path: Path) -> dict[str, str]:
    """Return the name of each class number."""
    cause = "has no valid `names`"
    try:
        names = yaml.load(read_user_text(path), yaml.BaseLoader)["names"]
        pairs = enumerate(names) if isinstance(names, list) else names.items()
        if classes := {str(number): " ".join(name.split()) for number, name in pairs}:
            return classes
    except yaml.MarkedYAMLError as error:
        cause += f" (line {error.problem_mark.line + 1}: {error.problem})" if error.problem_mark else ""
    except yaml.YAMLError, RecursionError, TypeError, KeyError, AttributeError:
        pass
    warn(f"{path} {cause}, so the classes stay numbers")
    return {}


def _centered(boxes: np.ndarray) -> np.ndarray:
    """Move boxes (N, 4) so that their centers lie where their first corners were."""
    return np.asarray(boxes - np.tile(boxes[:, 2:] - boxes[:, :2], 2) / 2)


def _are_centers(boxes: np.ndarray, size: Size | None, options: ObjectOptions) -> bool:
    """Decide whether the columns x and y are centers, or raise a ValueError if they may also be corners."""
    if options.objects_format in ("corners", "centers"):
        return options.objects_format == "centers"
    moved = _centered(boxes)
    # Only the right reading gives whole pixels, or boxes that a detector has clipped at the frame's edge.
    if abs(moved - moved.round()).max() < 0.01 < abs(boxes - boxes.round()).max():
        return True
    if size is not None and _are_clipped(moved, size) != _are_clipped(boxes, size):
        return _are_clipped(moved, size)
    raise ValueError(
        "x and y may be the top left corners or the centers of the boxes: pass "
        f"{option('objects_format', 'corners')} or {option('objects_format', 'centers')}, or rename the "
        "columns to left and top, or to x_center and y_center"
    )


def _are_clipped(boxes: np.ndarray, size: Size) -> bool:
    """Return whether all boxes (N, 4) lie in the frame, and end at its edge in at least two places."""
    margins = np.hstack([boxes[:, :2], size[1::-1] - boxes[:, 2:]])
    # The box of a stationary object recurs, and may end at the edge by chance.
    at_edge = {(side, *boxes[row]) for row, side in np.argwhere(margins < EDGE_PX).tolist()}
    return bool(margins.min() > -EDGE_PX) and len(at_edge) >= 2
