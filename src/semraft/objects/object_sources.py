"""The objects of a frame, from an array, from label images, or from a pretrained model."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import torch

from semraft.config.data import ID_TABLES, IdTable
from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.data.describe.names import files_in
from semraft.data.files.pictures import holds_ids, read_ids
from semraft.data.labels.label_images import count_colors, identify_classes, is_panoptic
from semraft.data.labels.taxonomy import (
    CITYSCAPES_CLASSES,
    VIPER_CLASSES,
    common_ids,
    read_labels,
    viper_instances,
)
from semraft.objects.label_files import LabelFiles
from semraft.objects.labeling.labeler import Labeler, instances_of_classes
from semraft.ops.classes import THINGS
from semraft.sample import FlowSample, Image, spread
from semraft.storage.output_folder import written_before

ObjectIds = np.ndarray
INSTANCES_FOLDER = "instances"
"""The folder in which `semraft label` writes the instance images."""
MIN_BACKGROUND_FRAC = 0.5
"""Images with an unknown label table are read as instance ids if this fraction of their pixels is 0."""
_CITYSCAPES_THINGS = [entry.id for entry in CITYSCAPES_CLASSES if entry.common in THINGS]
_CITYSCAPES_ROAD = 7
_NUMBERS = read_ids, "object numbers (0 is the background)"


class ObjectSource(NamedTuple):
    """A source that provides the object instances of each frame."""

    objects_of: Callable[[str, Image], ObjectIds]
    """A function of the frame's name (its path without the extension) and its image."""
    description: str


def number_objects(objects: np.ndarray, size: tuple[int, ...], name: str = "objects") -> ObjectIds:
    """Number the objects of an integer image from 1, or the connected parts of a bool mask.

    Raises:
        ValueError: The array has another type, or another height and width than `size`.
    """
    if not isinstance(objects, np.ndarray) or objects.dtype.kind not in "biu" or objects.ndim != 2:
        found = (
            f"{objects.dtype} of shape {objects.shape}" if isinstance(objects, np.ndarray) else type(objects)
        )
        raise ValueError(f"{name}: expected an integer or bool array (H, W), got {found}")
    if objects.shape != size[:2]:
        raise ValueError(
            f"{name} is {objects.shape[1]}x{objects.shape[0]} (width x height), but the image is "
            f"{size[1]}x{size[0]}: resize the labels with nearest-neighbor interpolation"
        )
    if objects.dtype == bool:
        return np.asarray(cv2.connectedComponents(objects.astype(np.uint8, order="C"))[1], np.int32)
    numbers, labeled = np.zeros(objects.shape, np.int32), objects != 0
    numbers[labeled] = np.unique(objects[labeled], return_inverse=True)[1] + 1
    return numbers


def objects_of_sample(sample: FlowSample) -> ObjectIds:
    """Return the people and vehicles in the labels of a sample's first frame."""
    instances = np.zeros(sample.valid.shape, np.int64) if sample.instances1 is None else sample.instances1
    if sample.labels1 is not None:
        # Some datasets also number poles and signs, and some leave distant cars without a number.
        regions = instances_of_classes(sample.labels1)
        instances = np.where((regions > 0) & (instances != 0), instances, -regions)
    return number_objects(instances, instances.shape)


def open_object_source(
    objects: str,
    device: torch.device,
    *,
    label_table: IdTable | None = None,
    model: str = DETECTOR,
    mask_model: str | None = MASK_MODEL,
    many_frames: bool = True,
) -> ObjectSource:
    """Open the source that the option `--objects` names.

    Args:
        objects: "detect", a label image, or a folder of label images that are named after the frames.
        device: The device for the models of "detect".
        label_table: The table of the class ids in the label images. By default it is recognized.
        model: The model of "detect", as for `Labeler`.
        mask_model: The mask model of "detect", as for `Labeler`.
        many_frames: Whether more than one frame needs objects, in which case a single file is an error.

    Raises:
        ValueError: The path holds no label images, their encoding is not recognized, or a model is missing.
    """
    if objects == "detect":
        labeler = Labeler(model, mask_model, device)
        return ObjectSource(
            lambda _, image: number_objects(labeler(image).instances, image.shape),
            f"model-labelled by {labeler.description}",
        )
    path = Path(objects)
    if not path.exists():
        hint = (
            "`dataset` is only for `semraft evaluate`" if objects == "dataset" else "no such file or folder"
        )
        raise ValueError(f"--objects {objects}: {hint}; pass a label image, a folder of them, or `detect`")
    if path.is_file() and many_frames:
        raise ValueError(f"--objects {path} is one image, but there are several pairs: pass a folder")
    folder = path / INSTANCES_FOLDER if (path / INSTANCES_FOLDER).is_dir() else path
    files = [path] if path.is_file() else [folder / file for file in files_in(folder)]
    files = [file for file in files if file.suffix.lower() == ".png"]
    if not files:
        raise ValueError(f"--objects {path}: expected label images in PNG format, but found none")
    # Cityscapes keeps three label images of each frame in one folder.
    files = [file for file in files if file.stem.endswith("_instanceIds")] or files
    relative = [file.relative_to(folder) for file in files]
    is_from_label = folder.name == INSTANCES_FOLDER and (
        f"{INSTANCES_FOLDER}/{relative[0]}" in written_before(folder.parent)
    )
    read, encoding = _NUMBERS if is_from_label else _choose_reader(spread(files, 8), label_table)
    file_of = (lambda _: path) if path.is_file() else LabelFiles(folder, relative, is_from_label).of

    def objects_of(name: str, image: Image) -> ObjectIds:
        file = file_of(name)
        return number_objects(read(file), image.shape, str(file))

    return ObjectSource(objects_of, f"{folder}, read as {encoding}")


def _choose_reader(files: Sequence[Path], table: IdTable | None) -> tuple[Callable[[Path], np.ndarray], str]:
    """Decide from some label images how they encode objects. Return a reader and a description of it."""
    images = [read_ids(file) for file in files if holds_ids(file)]
    if (
        not images
        and (table == "viper-ids" or "inst" in files[0].parts)
        and is_panoptic(count_colors(files[:2]))
    ):
        return _viper_things, "VIPER's instances"
    values = np.unique(np.concatenate([np.unique(image) for image in images])) if images else np.zeros(0)
    has_16_bits = any(image.dtype != np.uint8 for image in images)
    has_background = (
        bool(images) and np.mean([(image == 0).mean() for image in images]) >= MIN_BACKGROUND_FRAC
    )
    if has_16_bits and not has_background and _CITYSCAPES_ROAD * 256 in values and values.max() < 34 * 256:
        return lambda file: _things_only(read_ids(file), 256), "KITTI's instances (256 x class + number)"
    may_be_classes = not has_16_bits or (values.max() <= 255 and not has_background)
    guess = identify_classes(files, files[0].name, table) if may_be_classes else None
    if (
        has_16_bits
        and not (table and guess)
        and _CITYSCAPES_ROAD in values
        and _is_cityscapes(values, images)
    ):
        return lambda file: _things_only(read_ids(file), 1000), "Cityscapes' instanceIds"
    if guess and guess.sure != "guess":
        classes = guess.table
        return lambda file: instances_of_classes(read_labels(file, classes)), f"classes ({guess.found})"
    if not has_16_bits and values.tolist() in ([0, 1], [0, 255]):
        return lambda file: read_ids(file) > 0, "a mask of objects"
    if guess and not has_16_bits and not has_background:
        raise ValueError(
            f"--objects {files[0]}: cannot recognize the classes ({guess.found}). Name their table with "
            f"--label-table ({', '.join(ID_TABLES)}), or save object numbers as a 16-bit PNG with 0 for "
            "the background"
        )
    return _NUMBERS


def _is_cityscapes(values: np.ndarray, images: Sequence[np.ndarray]) -> bool:
    """Return whether values are class ids or 1000 * class id + instance. Such images have almost no zeros."""
    is_instance = np.isin(values // 1000, _CITYSCAPES_THINGS)
    mostly_labeled = np.mean([(image == 0).mean() for image in images]) < 0.1
    return bool((is_instance | (values < 34)).all() and (is_instance.any() or mostly_labeled))


def _viper_things(file: Path) -> np.ndarray:
    """Extract people and vehicles from an instance image of VIPER, which also numbers signs and lights."""
    instances = viper_instances(file)
    return np.where(np.isin(common_ids(VIPER_CLASSES)[instances >> 16], THINGS), instances, 0)


def _things_only(values: np.ndarray, per_class: int) -> np.ndarray:
    """Extract people and vehicles from an image of Cityscapes ids, or of `per_class` * id + instance."""
    classes = np.where(values < per_class, values, values // per_class)
    return np.where(np.isin(classes, _CITYSCAPES_THINGS), values, 0)
