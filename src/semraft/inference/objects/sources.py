"""The sources of objects: the user's files, a pretrained model, or the labels of a dataset."""

import os
from typing import Protocol, runtime_checkable

import numpy as np
import torch
from jaxtyping import Int32

from semraft.config.label_models import ObjectOptions
from semraft.data.labels.synonyms import name_objects
from semraft.data.objects.detections import Detection
from semraft.data.objects.files.file_source import FileSource
from semraft.data.objects.files.matching import FrameKey, InputFrames
from semraft.data.objects.ids import number_values
from semraft.data.objects.own_vehicle import is_own_vehicle, without_own_vehicle
from semraft.inference.objects.pretrained.fovea import place_fovea
from semraft.inference.objects.pretrained.labeler import (
    Labeler,
    instances_of_classes,
    shared_labeler,
    without_overlaps,
)
from semraft.models.running.precision import choose_precision
from semraft.sample import IGNORE_LABEL, FlowSample, Image, Mask
from semraft.sample.geometry.derived import cache_of
from semraft.sample.instances import Instances
from semraft.storage.paths import user_path
from semraft.system.engine.imports import fast_imports
from semraft.system.notices import inform, option, warn
from semraft.system.shared_state import process_lock

DRIVE_SIDE_PX = 960
"""The longer side at which the models see the whole of a key frame. A smaller one misses distant cars."""
USUAL_EVERY = 4
"""The interval of the key frames where neither the user nor a drive chooses them."""
MIN_SIDE_PX = 2
"""A thinner box shows nothing."""
_LOADING = process_lock()


@runtime_checkable
class ObjectSource(Protocol):
    """Provides the objects of each frame of one input."""

    fingerprint: str
    """A text that changes whenever the objects may change."""
    every: int
    """The interval, in frames, at which a `Tracker` requests objects."""
    skipped: frozenset[FrameKey]
    """The frames about which the source knows nothing. A `Tracker` carries the objects through them."""

    @property
    def description(self) -> str:
        """How the objects are read or found, for the user."""

    def instances(self, frame: FrameKey, image: Image) -> Instances:
        """Return the objects of a frame."""

    def finish(self) -> None:
        """Report statistics after the last frame."""


class ModelSource:
    """The objects that a pretrained model finds."""

    skipped = frozenset[FrameKey]()

    def __init__(self, options: ObjectOptions, device: torch.device, in_drive: bool = False) -> None:
        self.every = options.detect_every or USUAL_EVERY
        self.follows_traffic = in_drive and options.detect_every is None
        """Whether `follow_traffic` chooses the key frames, in place of `every`."""
        self.precision = "bfloat16" if choose_precision("auto", device) == "bfloat16" else "float32"
        """The precision of the models in `follow_traffic`."""
        self._max_side = DRIVE_SIDE_PX if in_drive and self.every > 1 else None
        self._options = options
        self._device = device
        self._labeler: Labeler | None = None
        files = [
            file for name in (options.model, options.mask_model) if name for file in user_path(name).glob("*")
        ]
        stamps = sorted((file.name, file.stat().st_mtime_ns) for file in files)
        self.fingerprint = repr((options, stamps))
        self.frames, self.objects, self.share = 0, 0, 0.0

    def load(self) -> Labeler:
        """Return the models. The first call loads them, and other threads wait for it."""
        with _LOADING:
            if self._labeler is None:
                options = self._options
                inform(f"loading {options.model} to find the objects")
                classes = tuple(options.object_classes)
                with fast_imports():
                    self._labeler = shared_labeler(
                        options.model, options.mask_model, self._device, options.min_score, classes
                    )
            return self._labeler

    @property
    def labeler(self) -> Labeler:
        """The models, which are loaded on first use."""
        return self.load()

    @property
    def description(self) -> str:
        """The names of the models."""
        return f"model-labelled by {self.labeler.description}"

    def instances(self, frame: FrameKey, image: Image) -> Instances:
        """Return the objects of a frame."""
        return self.find_objects(image)

    def find_objects(self, image: Image, fixed: Mask | None = None) -> Instances:
        """Return the objects in the whole of a frame. `fixed` helps to leave out the own vehicle."""
        if self.labeler.is_detector:
            boxes = _drop_own_vehicle(self.labeler.detect(image, self._max_side), image, fixed)
            instances = self.labeler.outline(boxes, image, self._max_side)
        else:
            instances = without_own_vehicle(self.labeler.run(image, self._max_side)[0].select(), fixed)
        self.record(instances)
        return instances

    def find_boxes(
        self, image: Image, focus: tuple[float, float] | None, fixed: Mask | None
    ) -> list[Detection]:
        """Return a detector's boxes. It looks closely around the point toward which the camera drives."""
        # A job asks twice for each key frame, because it looks ahead.
        known = cache_of(image)
        if known is None:
            return self._find_boxes(image, focus, fixed)
        if (self, focus) not in known:
            known[self, focus] = self._find_boxes(image, focus, fixed)
        return list(known[self, focus])

    def _find_boxes(
        self, image: Image, focus: tuple[float, float] | None, fixed: Mask | None
    ) -> list[Detection]:
        if focus is not None and self.labeler.takes_any_size:
            detections = self.labeler.detect_in_view(image, place_fovea(image.shape, focus), self.precision)
        else:
            detections = self.labeler.detect(image, self._max_side)
        size = np.array(image.shape[1::-1] * 2)
        detections = [
            detection._replace(box=tuple(np.clip(detection.box, 0, size).tolist()))
            for detection in detections
        ]
        detections = [
            detection
            for detection in detections
            if np.subtract(detection.box[2:], detection.box[:2]).min() >= MIN_SIDE_PX
        ]
        return without_overlaps(_drop_own_vehicle(detections, image, fixed))

    def record(self, instances: Instances) -> None:
        """Count the objects of a labeled frame for `finish`."""
        self.frames += 1
        self.objects += instances.count
        self.share += float(np.mean(instances.ids > 0))

    def finish(self) -> None:
        """Report the number of objects."""
        if self.objects:
            inform(
                f"in the {self.frames} frames that the model labeled, {self.objects / self.frames:.3g} "
                f"objects cover {self.share / self.frames:.1%} of a frame"
            )
        elif self.frames:
            warn(
                f"{self.labeler.description} found no object in {self.frames} frames, so the flow is refined "
                f"without objects. If there are some, lower {option('min_score')} ({self.labeler.min_score})"
            )
        self.frames, self.objects, self.share = 0, 0, 0.0


def _drop_own_vehicle(detections: list[Detection], image: Image, fixed: Mask | None) -> list[Detection]:
    return [
        detection
        for detection in detections
        if not is_own_vehicle(detection.box, detection.name, image.shape, fixed)
    ]


def open_objects(
    objects: str | os.PathLike[str],
    frames: InputFrames | None,
    options: ObjectOptions = ObjectOptions(),
    device: torch.device | str = "cpu",
    in_drive: bool = False,
) -> ObjectSource:
    """Open the source that the option `--objects` names, for one input.

    Args:
        objects: "detect", a file, or a folder of files.
        frames: The frames of the input. "detect" does not need them.
        device: The device for the models of "detect".
        in_drive: Whether the objects are tracked, so that "detect" may work at a smaller size.

    Raises:
        ValueError: A model cannot be loaded, or the files are not recognized or do not fit the frames.
        DamagedFile: A file is malformed or too large.
    """
    if objects == "detect":
        source = ModelSource(options, torch.device(device), in_drive)
        source.load()
        return source
    if frames is None or not user_path(objects).exists():
        hints = {
            "dataset": "`dataset` is only for `semraft evaluate`",
            "decoder": "`decoder` is only for `semraft predict`, `evaluate` and `submit`",
        }
        hint = hints.get(os.fspath(objects), "no such file or folder")
        raise ValueError(f"{option('objects')} {objects}: {hint}; pass masks, detections, or `detect`")
    return FileSource(user_path(objects), frames, options)


def objects_of_sample(sample: FlowSample) -> Int32[np.ndarray, "H W"]:
    """Return the people and vehicles of a sample's first frame, and its instances without a common class."""
    return _number_objects(sample)[0]


def _number_objects(sample: FlowSample) -> tuple[Int32[np.ndarray, "H W"], np.ndarray]:
    """Return `objects_of_sample`, and whether each object is a class's region without an instance."""
    instances = np.zeros(sample.valid.shape, np.int64) if sample.instances1 is None else sample.instances1
    if sample.labels1 is not None:
        # Some datasets also number poles and signs, and some leave distant cars without a number.
        regions = instances_of_classes(sample.labels1)
        is_own_class = sample.labels1 == IGNORE_LABEL
        if sample.class_ids1 is not None:
            is_own_class &= sample.class_ids1 != IGNORE_LABEL
        instances = np.where(((regions > 0) | is_own_class) & (instances != 0), instances, -regions)
    ids, values = number_values(instances)
    return ids, (values < 0) & (sample.labels1 is not None)


def instances_of_sample(sample: FlowSample) -> Instances:
    """Return `objects_of_sample` with the common class of most of each object's pixels."""
    ids, is_region = _number_objects(sample)
    if sample.labels1 is None:
        return Instances(ids)
    return Instances(ids, name_objects(ids, sample.labels1), is_region=is_region)
