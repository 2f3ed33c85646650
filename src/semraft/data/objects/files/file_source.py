"""Objects from the user's files. All files are matched and checked before the first prediction."""

import hashlib
import warnings
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from functools import cached_property, partial
from itertools import chain
from pathlib import Path

import numpy as np

from semraft.config.label_models import ObjectOptions
from semraft.data.files import png
from semraft.data.files.pictures import read_full_depth
from semraft.data.frames import single_frames
from semraft.data.labels.synonyms import with_common_names
from semraft.data.objects.boxes.box_rows import located
from semraft.data.objects.boxes.detection_files import SAMPLED_FRAMES, DetectionFiles
from semraft.data.objects.boxes.units import check_fit, check_units
from semraft.data.objects.checks import MAX_USUAL_OBJECTS, check_traffic, resize_checked
from semraft.data.objects.detections import Detection, is_wanted, mask_detection, paint
from semraft.data.objects.files.label_folders import INSTANCES_FOLDER, MASK_SUFFIXES, list_label_files
from semraft.data.objects.files.matching import FrameKey, InputFrames, LabelNames, match_frames
from semraft.data.objects.files.numbering import Match, carried_numbers, find_step, require_known_step
from semraft.data.objects.masks.encodings import choose_reader, read_own_instances
from semraft.data.objects.masks.images import read_pixels, to_values
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.data.objects.masks.stacks import find_stack_reader
from semraft.data.objects.own_vehicle import without_windshield
from semraft.sample import DamagedFile, spread
from semraft.sample.instances import Instances, Size
from semraft.storage.output_folder import written_before
from semraft.storage.records import read_bytes
from semraft.system.notices import option, warn


class MaskFiles:
    """Label images, one for each frame or one for each object."""

    has_scores = False
    images = ()

    def __init__(
        self, folder: Path, files: Sequence[Path], options: ObjectOptions, table: KnownTable
    ) -> None:
        self._folder = folder
        self._table = table
        self.options = options
        self.files = {file.relative_to(folder).with_suffix("").as_posix(): file for file in files}
        output_name = f"{INSTANCES_FOLDER}/{files[0].relative_to(folder).as_posix()}"
        is_from_semraft = folder.name == INSTANCES_FOLDER and output_name in written_before(folder.parent)
        self.names = LabelNames(list(self.files), are_exact=is_from_semraft)
        self._wanted = (
            with_common_names(options.object_classes) if is_from_semraft else options.object_classes
        )
        self.reader: Callable[[Path], Instances] | None = None

    def prepare(self, labels: dict[FrameKey, list[str]]) -> tuple[list[FrameKey], str]:
        """Check the files and recognize their encoding. Return the frames to sample and a description."""
        for file in (self.files[name] for names in labels.values() for name in names):
            if (content := read_bytes(file)).startswith(png.SIGNATURE):
                png.split_png(file, content)
        if not labels:
            return [], "label images"
        # The largest file is the likeliest to show objects if most frames have none.
        largest = max(labels, key=lambda frame: self.files[labels[frame][0]].stat().st_size)
        sample = list(dict.fromkeys([*spread(list(labels), SAMPLED_FRAMES), largest]))
        if any(len(names) > 1 for names in labels.values()):
            return sample, "one mask for each object"
        if self.names.are_exact:
            self.reader = partial(read_own_instances, self._folder)
            return sample, "one number for each object"
        files = [self.files[labels[frame][0]] for frame in sample]
        with _naming(files[0]), self._table.reading():
            of_stacks = find_stack_reader(files, self.options, self._table)
            self.reader, description = of_stacks or choose_reader(files, self.options, self._table)
        return sample, description

    def read(self, names: Sequence[str], size: Size) -> Instances:
        """Return the objects in the files of one frame."""
        file = self.files[names[0]]
        if self.reader is None:
            return paint([self._one_object(self.files[name]) for name in names], size)
        resized = resize_checked(self.reader(file), size, str(file))
        wanted = [is_wanted(name, self._wanted) for name in resized.classes or ()]
        return resized.select(np.array(wanted) if wanted else None)

    def _one_object(self, file: Path) -> Detection:
        values = to_values(read_pixels(file, is_mask=True))[0]
        mask = values == 0 if self.options.objects_format == "inverted-mask" else values != 0
        if len(np.unique(values)) > 2:
            raise ValueError(
                f"several files fit its frame, but {file.name} is not the mask of one object: pass a folder "
                "with one label image for each frame"
            )
        return mask_detection(mask)


class FileSource:
    """The objects in a file or a folder. See `open_objects`."""

    every = 1

    def __init__(
        self, path: Path, frames: InputFrames, options: ObjectOptions, table: KnownTable | None = None
    ) -> None:
        self._table = table or KnownTable(options.label_table or None)
        self._table.is_settled |= options.objects_format != "auto"
        self._numbering = options.objects_start, options.objects_step
        self._path = path
        self._frames = frames
        with _naming(path), self._table.reading():
            self._folder, self._listed = list_label_files(path, frames, options.objects_format)
            self.inputs = list(self._listed)
            """The files that are read."""
            self.files: MaskFiles | DetectionFiles
            if self._listed[0].suffix.lower() in MASK_SUFFIXES:
                self.files = MaskFiles(self._folder, self._listed, options, self._table)
            else:
                self.files = DetectionFiles(self._folder, self._listed, options, frames)
                self.inputs += filter(None, [self.files.class_list])
            self.labels, how, self.skipped, fits_input = self._match(path, frames)
            if not (fits_input or self._whole_input[1]):
                raise ValueError(
                    f"no label fits a frame: the labels begin with {self.files.names.names[0]}, and the "
                    f"frames with {next(iter(frames.used), 'none')}. Name them after the frames, give each "
                    f"row a `frame`, or pass {option('objects_start')}"
                )
            if options.objects_step is None:
                self._settle_step(is_numbered=how.startswith("numbered"))
            self._warn_of_unlabeled()
        # In a range without labels, the second frame of a pair may still have some.
        labels = self.labels or (self._whole_input[1] if isinstance(self.files, MaskFiles) else {})
        sample, encoding = self.files.prepare(labels)
        sampled = [(labels[frame], _size_of(frame, frames)) for frame in sample]
        if isinstance(self.files, DetectionFiles):
            self._check_boxes()
        sample_objects = [self._read(names, size, self.files) for names, size in sampled]
        self._table.is_settled |= any(objects.count for objects in sample_objects)
        if options.object_classes and any(
            objects.count and objects.classes is None for objects in sample_objects
        ):
            warn(f"{option('object_classes')} has no effect, because the images in {path} name no classes")
        if options.min_score is not None and not self.files.has_scores:
            warn(f"{option('min_score')} has no effect, because the labels in {path} have no scores")
        self.description = f"{path}, read as {encoding}"
        if len(frames.used) > 1:
            self.description += f", for {len(self.labels)} of {len(frames.used)} frames ({how})"
        is_filtered = options.object_classes or options.min_score is not None or self.files.has_scores
        expects_objects = is_filtered or frames.video or len(frames.used) > 1
        if self.labels and expects_objects and not any(objects.count for objects in sample_objects):
            flags = ", ".join(map(option, ("label_table", "object_classes", "min_score")))
            warn(f"{self.description}: found no object to refine the flow with. Check the files, and {flags}")
        remedy = f"or pass {option('objects_format')} or {option('object_classes')}"
        self.description += f": {check_traffic(sample_objects, self.description, remedy, MAX_USUAL_OBJECTS)}"
        self.fingerprint = self.digest_labels(options)

    def digest_labels(self, options: object = None) -> str:
        """Return a hash of the files of each frame, and of the options with which they are read."""
        return _digest(self.files, self.labels, options)

    def digest_all_labels(self, without: FrameKey | None = None) -> str:
        """Return a hash that all ranges of an input share. It may leave out one unused frame."""
        files, labels = self._whole_input
        return _digest(files, {key: labels[key] for key in labels if key != without} | self.labels, None)

    def _match(self, path: Path, frames: InputFrames) -> Match:
        names = self.files.names
        if not names.names:
            return Match({}, "no rows")
        is_numbered = names.are_rows and (frames.video or len(frames.all) > 2)
        is_single = len(names.names) == len(frames.used) == 1 and not is_numbered
        if path.is_file() and is_single:
            for name in self.files.images:
                if isinstance(frame := frames.used[0], Path) and frame.stem not in name:
                    raise ValueError(
                        f"lists only the image {name}: pass the labels of {frame.name}, or correct that name"
                    )
            return Match({frames.used[0]: list(names.names)}, "")
        if path.is_file() and path.suffix.lower() in MASK_SUFFIXES:
            raise ValueError("is one image, but there are several pairs: pass a folder")
        if frames.video is None and not all(isinstance(frame, Path) for frame in frames.used):
            raise ValueError("holds several frames: pass it to predict_files, or pass the objects of one")
        return match_frames(frames, names, *self._numbering)

    def _check_boxes(self) -> None:
        """Check the boxes of the whole input, because a short range may show only a car that leaves it."""
        files, labels = self._whole_input
        assert isinstance(files, DetectionFiles)
        samples = [
            (files.detections(labels[frame][0]), _size_of(frame, self._frames))
            for frame in files.sample(labels)
        ]
        if samples and not files.names.own_tables:
            with _naming(self._path), self._table.reading():
                check_units(samples)
                check_fit(samples, files.has_untitled_sizes)

    def _settle_step(self, is_numbered: bool) -> None:
        """Carry the labels of every Nth frame of a drive, and reject those that may count such frames."""
        labels = self._whole_input[1]
        used = set(self._frames.used)
        drives = defaultdict(list)
        for frame in self._frames.all:
            drives[self._frames.drive_of(frame)].append(frame)
        for frames in drives.values():
            places = [at for at, frame in enumerate(frames) if frame in labels]
            used_places = [at for at, frame in enumerate(frames) if frame in used]
            step = find_step(places)
            if step == 1 and places and used_places and is_numbered:
                require_known_step(places, len(frames), used_places[-1])
            self.skipped |= {frames[at] for at in carried_numbers(range(len(frames)), set(places), step)}

    def _warn_of_unlabeled(self) -> None:
        """Warn if more frames lack labels than their format explains."""
        names = self.files.names
        used = self._frames.used
        missing = [frame for frame in used if frame not in self.labels and frame not in self.skipped]
        if not missing or not names.names or names.own_tables:
            return
        # Tables and YOLO have no entry for a frame without detections, so only an early end is notable.
        omits_empty = names.are_rows or (isinstance(self.files, DetectionFiles) and self.files.yolo)
        ends_early = self.labels.keys().isdisjoint(used[(len(used) + 1) // 2 + 1 :] or used)
        if omits_empty and not ends_early:
            return
        warn(
            f"{self._path} has no labels for {len(missing)} of {len(used)} frames, such as frame "
            f"{missing[0]}: they are assumed to have no objects"
        )

    def instances(self, frame: FrameKey, image: np.ndarray) -> Instances:
        """Return the objects of a frame."""
        names = self.labels.get(frame)
        return self._read(names, image.shape, self.files) if names else Instances.empty(image.shape)

    def read_second(self, frame: Path, size: Size) -> Instances | None:
        """Return the objects of an image that ends a pair, or None if it has no labels of its own."""
        files, labels = self._whole_input
        return self._read(labels[frame], size, files) if frame in labels else None

    @cached_property
    def _whole_input(self) -> tuple[MaskFiles | DetectionFiles, dict[FrameKey, list[str]]]:
        """The files and the labels of all frames, or only of the used frames if the others do not fit."""
        if len(self._frames.used) == len(self._frames.all):
            return self.files, self.labels
        every = replace(self._frames, used=self._frames.all)
        has_more_drives = set(map(every.drive_of, every.all)) > set(map(every.drive_of, self._frames.used))
        files = self.files
        with suppress(ValueError), self._table.reading(is_settled=True):
            if isinstance(files, DetectionFiles) and has_more_drives:
                files = DetectionFiles(self._folder, self._listed, files.options, every)
            labels = match_frames(every, files.names, *self._numbering).labels
            if self.labels.items() <= labels.items():
                return files, labels
        return self.files, self.labels

    def _read(self, names: Sequence[str], size: Size, files: MaskFiles | DetectionFiles) -> Instances:
        with _naming(files.files[names[0]]), self._table.reading(is_settled=True):
            return without_windshield(files.read(names, size), f"{option('objects')} {self._path}")

    def finish(self) -> None:
        """Do nothing: files are checked when they are opened."""


def require_separate_labels(objects: str, inputs: Sequence[InputFrames], options: ObjectOptions) -> None:
    """Raise a ValueError if two inputs would get the same labels, as from rows with only a frame number."""
    if len(inputs) < 2 or objects in ("", "detect", "decoder"):
        return
    users: dict[str, Path] = {}
    for frames, names in _match_inputs(Path(objects), inputs, options):
        drive = frames.video or frames.drive_of(frames.all[0])
        for name in names:
            if users.setdefault(name, drive) != drive:
                raise ValueError(
                    f"{option('objects')} {objects} would give the same labels to {users[name]} and {drive}: "
                    "pass a folder with a file or a subfolder named after each input, or one input at a time"
                )


def _match_inputs(
    path: Path, inputs: Sequence[InputFrames], options: ObjectOptions
) -> list[tuple[InputFrames, list[str]]]:
    """Return the names of the labels of each input. Other faults are reported when that input is opened."""
    matches = []
    with suppress(ValueError, OSError), warnings.catch_warnings(action="ignore"), KnownTable().reading(True):
        folder, listed = list_label_files(path, inputs[0], options.objects_format)
        if listed[0].suffix.lower() in MASK_SUFFIXES:
            labels = MaskFiles(folder, listed, options, KnownTable()).names
        else:
            labels = DetectionFiles(folder, listed, options, replace(inputs[0], used=[])).names
        empty = {file.stem for file in listed} - {
            part for name in labels.names for part in name.split("/")[:-1]
        }
        for frames in inputs:
            if labels.are_rows and frames.video and frames.video.stem in empty:
                continue
            named = [name for name in labels.names if frames.video and frames.video.stem in name]
            with suppress(ValueError):
                candidates = labels._replace(names=named or labels.names)
                match = match_frames(frames, candidates, options.objects_start, options.objects_step)
                matches.append((frames, list(chain(*match.labels.values()))))
    return matches


def _digest(files: MaskFiles | DetectionFiles, labels: dict[FrameKey, list[str]], options: object) -> str:
    digest = hashlib.sha256(repr((options, list(labels.values()), getattr(files, "classes", 0))).encode())
    for file in dict.fromkeys(files.files[name] for names in labels.values() for name in names):
        digest.update(file.read_bytes())
    return digest.hexdigest()


def _naming(path: Path) -> AbstractContextManager[None]:
    """Add a path to the message of a ValueError."""
    return located(f"{option('objects')} {path}")


def _size_of(frame: FrameKey, frames: InputFrames) -> Size:
    """Return the size of a frame. The images of a dataset can differ in it."""
    if isinstance(frame, Path):
        with suppress(DamagedFile, OSError):
            return read_full_depth(frame, upright=True).shape[:2]
    return frames.size or next(single_frames([frames.video or Path(str(frame))]).frames).image.shape[:2]
