"""Objects from the user's files. All files are matched and checked before the first prediction."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import get_args

import numpy as np

from semraft.config.label_models import MaskFormat, ObjectOptions, TextFormat
from semraft.data.files import png
from semraft.data.files.pictures import read_full_depth
from semraft.data.frames import IMAGES, files_below, single_frames
from semraft.notices import option, warn
from semraft.objects.detections import (
    MAX_OBJECTS,
    MIN_SCORE,
    Detection,
    box_of_mask,
    boxes_in_frame,
    is_wanted,
    paint,
    resize_labels,
)
from semraft.objects.encodings import choose_reader, read_own_instances
from semraft.objects.instances import Instances, Size
from semraft.objects.json_files import read_json_file
from semraft.objects.masks import NotAMask, read_pixels, to_values
from semraft.objects.matching import FrameKey, InputFrames, LabelNames, match_frames
from semraft.objects.text_files import DetectionFile, read_text_file, read_user_text
from semraft.sample import DamagedFile, spread
from semraft.storage.output_folder import written_before
from semraft.storage.records import read_bytes

INSTANCES_FOLDER = "instances"
"""The folder in which `semraft label` writes the instance images."""
MASK_SUFFIXES, TEXT_SUFFIXES = (*IMAGES, ".pgm", ".npy"), (".json", ".txt", ".csv", ".tsv")
CLASS_LISTS = ("classes.txt", "obj.names", "labels.txt", "class_names.txt")
_OTHER_FILES = re.compile(
    r"(?i)readme|metadata|notes|class(es|_names)|label_?(map|col)|(train|val|pairs|labels)\.[tc]"
)
"""Matches the names of other files that tools write beside labels."""
SAMPLED_FRAMES = 8
"""The number of frames, spread over the input, from which the encoding is recognized."""


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    """Add a path to the message of a ValueError."""
    try:
        yield
    except DamagedFile:
        raise
    except ValueError as error:
        raise ValueError(f"{option('objects')} {path}: {error}") from error


class MaskFiles:
    """Label images, one for each frame or one for each object."""

    def __init__(self, folder: Path, files: Sequence[Path], options: ObjectOptions) -> None:
        self.options, self.was_resized = options, False
        self.files = {file.relative_to(folder).with_suffix("").as_posix(): file for file in files}
        own = f"{INSTANCES_FOLDER}/{files[0].relative_to(folder).as_posix()}"
        is_own = folder.name == INSTANCES_FOLDER and own in written_before(folder.parent)
        self.names = LabelNames(list(self.files), are_exact=is_own)
        self.reader: Callable[[Path], Instances] | None = None

    def prepare(self, labels: dict[FrameKey, list[str]]) -> tuple[list[FrameKey], str]:
        """Check the files and recognize their encoding. Return the frames to sample and a description."""
        for file in (self.files[name] for names in labels.values() for name in names):
            if (content := read_bytes(file)).startswith(png.SIGNATURE):
                png.split_png(file, content)
        # The largest file is the likeliest to show objects if most frames have none.
        largest = max(labels, key=lambda frame: self.files[labels[frame][0]].stat().st_size)
        sample = list(dict.fromkeys([*spread(list(labels), SAMPLED_FRAMES), largest]))
        if any(len(names) > 1 for names in labels.values()):
            return sample, "one mask for each object"
        if self.names.are_exact:
            self.reader = read_own_instances
            return sample, "one number for each object"
        files = [self.files[labels[frame][0]] for frame in sample]
        with _naming(files[0]):
            self.reader, description = choose_reader(files, self.options)
        return sample, description

    def read(self, names: Sequence[str], size: Size) -> Instances:
        """Return the objects in the files of one frame."""
        file = self.files[names[0]]
        with _naming(file):
            if self.reader is None:
                return paint([self._one_object(self.files[name]) for name in names], size)
            found = self.reader(file)
            resized = replace(found, ids=resize_labels(found.ids, size))
        if found.ids.shape != size[:2] and not self.was_resized:
            self.was_resized, (height, width) = True, found.ids.shape
            warn(f"{file} is {width}x{height}, so the masks are resized to the frames, {size[1]}x{size[0]}")
        wanted = [is_wanted(name, self.options.object_classes) for name in found.classes or ()]
        return resized.select(np.array(wanted) if wanted else None)

    def _one_object(self, file: Path) -> Detection:
        values = to_values(read_pixels(file))[0]
        mask = values == 0 if self.options.objects_format == "inverted-mask" else values != 0
        if len(np.unique(values)) > 2:
            raise ValueError(
                f"several files fit its frame, but {file.name} is not the mask of one object: pass a folder "
                "with one label image for each frame"
            )
        return Detection(box_of_mask(mask), outline=partial(np.asarray, mask), canvas=mask.shape)


class DetectionFiles:
    """Text or JSON files, each for one frame or for a whole sequence."""

    def __init__(self, folder: Path, files: Sequence[Path], options: ObjectOptions) -> None:
        lists = [place / name for place in (folder, files[0].parent, folder.parent) for name in CLASS_LISTS]
        lists = [path for path in lists if path.is_file() and path not in files]
        self.classes = [line.strip() for line in read_user_text(lists[0]).splitlines()] if lists else []
        self.options, self.formats = options, dict[str, None]()
        self.files: dict[str, Path] = {}
        self.held: dict[str, list[Detection]] = {}
        """The detections of files that hold many frames. Other files are read again when they are needed."""
        self.counts: dict[str, tuple[int, int]] = {}
        """The number of detections under each name, before and after filtering by score and class."""
        are_rows, first_number = False, None
        for file in files:
            content, stem = self._read(file), file.relative_to(folder).with_suffix("").as_posix()
            self.formats[content.format] = None
            for key, found in content.frames.items():
                name = stem if key is None else f"{stem}/{key}"
                if isinstance(key, str):
                    name = key.replace("\\", "/").lstrip("/")
                    name = name[: name.rfind(".")] if name.lower().endswith(IMAGES) else name
                elif key is not None:
                    are_rows, first_number = True, content.first_number
                if len(found) > MAX_OBJECTS:
                    raise DamagedFile(
                        file, f"frame {key or stem} has {len(found)} objects, but the limit is {MAX_OBJECTS}"
                    )
                if name in self.files:
                    raise ValueError(
                        f"both {self.files[name]} and {file} have the frame {name}: pass one of them"
                    )
                kept = self._select(found)
                self.files[name], self.counts[name] = file, (len(found), len(kept))
                if key is not None:
                    self.held[name] = kept
        self.names = LabelNames(list(self.files), are_rows, first_number)

    def _read(self, file: Path) -> DetectionFile:
        if file.suffix.lower() == ".json":
            return read_json_file(file)
        return read_text_file(file, self.options.objects_format, self.classes)

    def _select(self, found: list[Detection]) -> list[Detection]:
        least = MIN_SCORE if self.options.min_score is None else self.options.min_score
        classes = self.options.object_classes
        classes += tuple(name for at, name in enumerate(self.classes) if str(at) in classes)
        return [
            one for one in found if (one.score is None or one.score >= least) and is_wanted(one.name, classes)
        ]

    def prepare(self, labels: dict[FrameKey, list[str]]) -> tuple[list[FrameKey], str]:
        """Return the frames to sample and a description."""
        for frame, names in labels.items():
            if len(names) > 1:
                raise ValueError(f"both {names[0]} and {names[1]} fit the frame {frame}: remove one of them")
        total, kept = np.sum([self.counts[names[0]] for names in labels.values()], axis=0)
        description = " and ".join(filter(None, self.formats)) or "empty files"
        if kept < total:
            flags = f"{option('min_score')} or {option('object_classes')}"
            description += f" ({total - kept} of {total} left out by {flags})"
        filled = [frame for frame, names in labels.items() if self.counts[names[0]][1]]
        return spread(filled, SAMPLED_FRAMES), description

    def detections(self, name: str) -> list[Detection]:
        """Return the detections under a name that the options keep."""
        return (
            self.held[name] if name in self.held else self._select(self._read(self.files[name]).frames[None])
        )

    def read(self, names: Sequence[str], size: Size) -> Instances:
        """Return the objects of one frame."""
        with _naming(self.files[names[0]]):
            return paint(self.detections(names[0]), size)


class FileSource:
    """The objects in a file or a folder. See `open_objects`."""

    every = 1

    def __init__(self, path: Path, frames: InputFrames, options: ObjectOptions) -> None:
        with _naming(path):
            folder, files = _list_files(path, frames, options.objects_format)
            is_text = files[0].suffix.lower() not in MASK_SUFFIXES
            self.files = (DetectionFiles if is_text else MaskFiles)(folder, files, options)
            self.labels, how = self._match(path, frames, options.objects_start)
        sample, encoding = self.files.prepare(self.labels)
        sizes = {frame: _size_of(frame, frames) for frame in sample}
        found = [self.files.read(self.labels[frame], size) for frame, size in sizes.items()]
        if isinstance(self.files, DetectionFiles):
            with _naming(path):
                _check_boxes(
                    [(self.files.detections(self.labels[frame][0]), size) for frame, size in sizes.items()]
                )
        self.description = f"{path}, read as {encoding}"
        if len(frames.used) > 1:
            self.description += f", for {len(self.labels)} of {len(frames.used)} frames ({how})"
        self.description += f": {_check_objects(found, self.description)}"
        digest = hashlib.sha256(
            repr((options, list(self.labels.values()), getattr(self.files, "classes", 0))).encode()
        )
        for file in dict.fromkeys(self.files.files[name] for names in self.labels.values() for name in names):
            digest.update(file.read_bytes())
        self.fingerprint = digest.hexdigest()

    def _match(
        self, path: Path, frames: InputFrames, start: int | None
    ) -> tuple[dict[FrameKey, list[str]], str]:
        names = self.files.names
        if (
            path.is_file()
            and len(names.names) == 1
            and len(frames.used) == 1
            and not (names.are_rows and frames.video)
        ):
            return {frames.used[0]: list(names.names)}, ""
        if path.is_file() and path.suffix.lower() in MASK_SUFFIXES:
            raise ValueError("is one image, but there are several pairs: pass a folder")
        if frames.video is None and not all(isinstance(frame, Path) for frame in frames.used):
            raise ValueError("holds several frames: pass it to predict_files, or pass the objects of one")
        labels, how = match_frames(frames, names, start)
        missing = [frame for frame in frames.used if frame not in labels]
        if not labels and isinstance(self.files, DetectionFiles) and not any(self.files.formats):
            raise ValueError("is empty: it holds no detections")
        if not labels:
            raise ValueError(
                f"no label fits a frame: the labels begin with {names.names[0]}, and the frames with "
                f"{next(iter(missing), 'none')}. Name them after the frames, or pass "
                f"{option('objects_start')}"
            )
        if len(missing) > (len(labels) if names.are_rows else 0):
            warn(
                f"{path} has no labels for {len(missing)} of {len(frames.used)} frames, such as frame "
                f"{missing[0]}: they are assumed to have no objects"
            )
        return labels, how

    def instances(self, frame: FrameKey, image: np.ndarray) -> Instances:
        """Return the objects of a frame."""
        names = self.labels.get(frame)
        return self.files.read(names, image.shape) if names else Instances.empty(image.shape)

    def finish(self) -> None:
        """Do nothing: files are checked when they are opened."""


def _list_files(path: Path, frames: InputFrames, stated: str) -> tuple[Path, list[Path]]:
    """Return the folder to which names are relative, and the label files, which are all of one kind."""
    if path.is_file():
        return path.parent, [path]
    folder = path / INSTANCES_FOLDER if (path / INSTANCES_FOLDER).is_dir() else path
    suffixes = (MASK_SUFFIXES if stated not in get_args(TextFormat) else ()) + (
        TEXT_SUFFIXES if stated not in get_args(MaskFormat) else ()
    )
    by_suffix = defaultdict(list)
    for file in files_below(folder):
        suffix = file.suffix.lower()
        if suffix in suffixes and not (suffix in TEXT_SUFFIXES and _OTHER_FILES.match(file.name)):
            by_suffix[suffix].append(folder / file)
    places = (
        {frame.parent for frame in frames.all if isinstance(frame, Path)} if frames.video is None else set()
    )
    if any(place.resolve().is_relative_to(folder.resolve()) for place in places):
        own = {Path(str(frame)).resolve() for frame in frames.all}
        by_suffix = defaultdict(
            list,
            {key: [file for file in files if file.resolve() not in own] for key, files in by_suffix.items()},
        )
    kinds = sorted(
        filter(by_suffix.get, by_suffix), key=lambda key: (-len(by_suffix[key]), suffixes.index(key))
    )
    if not kinds:
        raise ValueError(f"holds no label files ({', '.join(suffixes)})")
    files = by_suffix[
        next((key for key in kinds if len(kinds) > 1 and not _is_photograph(by_suffix[key][0])), kinds[0])
    ]
    # Cityscapes keeps three label images of each frame in one folder.
    return folder, [file for file in files if file.stem.endswith("_instanceIds")] or files


def _is_photograph(file: Path) -> bool:
    try:
        if file.suffix.lower() in MASK_SUFFIXES:
            to_values(read_pixels(file))
    except NotAMask:
        return True
    return False


def _size_of(frame: FrameKey, frames: InputFrames) -> Size:
    """Return the size of a frame. The images of a dataset can differ in it."""
    if isinstance(frame, Path):
        with suppress(DamagedFile, OSError):
            return read_full_depth(frame).shape[:2]
    return frames.size or next(single_frames([frames.video or Path(str(frame))]).frames).image.shape[:2]


def _check_boxes(samples: Sequence[tuple[list[Detection], Size]]) -> None:
    """Raise a ValueError if the boxes are not in the pixels of the frames."""
    if not samples:
        return
    boxes = np.vstack([boxes_in_frame(found, size) / ((size[1], size[0]) * 2) for found, size in samples])
    areas, inside = ((edges[:, 2:] - edges[:, :2]).prod(axis=1) for edges in (boxes, boxes.clip(0, 1)))
    height, width = samples[0][1][:2]
    if boxes.max() * min(height, width) <= 2:
        raise ValueError(f"the boxes are fractions of the frame: multiply them by {width} and {height}")
    if (outside := np.mean(inside < 0.7 * areas)) > 0.25:
        message = (
            f"{outside:.0%} of the boxes reach far outside the frames ({width}x{height}): check that they "
            "were made at this resolution, and that corners and sizes are not confused"
        )
        if np.mean(inside < 0.1 * areas) > 0.25:
            raise ValueError(message)
        warn(message)


def _check_objects(found: Sequence[Instances], source: str) -> str:
    """Describe the objects of some frames, and warn if they are implausible."""
    count = np.mean([objects.count for objects in found] or 0)
    share = np.mean([np.mean(objects.ids > 0) for objects in found] or 0)
    if not count:
        flags = ", ".join(map(option, ("label_table", "object_classes", "min_score")))
        warn(
            f"{source}: found no object, so the flow is refined without labels. Check the files, and {flags}"
        )
    elif share > 0.5 or count > 100:
        warn(
            f"{source}: {count:.0f} objects cover {share:.0%} of a frame, which is unusual for traffic. "
            f"Label only what may move, or pass {option('objects_format')} or {option('object_classes')}"
        )
    where = "an average labeled frame" if len(found) > 1 else "the frame"
    return f"{count:.3g} {'object covers' if count == 1 else 'objects cover'} {share:.1%} of {where}"
