"""Recognition of label images that hold the classes or the instances of a public dataset."""

from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np

from semraft.config.data import IdTable
from semraft.data.files import png
from semraft.data.files.channels import CHANNELS
from semraft.data.labels.label_counts import count_arrays, count_labels
from semraft.data.labels.label_images import ClassGuess, classes_of_counts, is_panoptic
from semraft.data.labels.public_classes import BDD100K_PANOPTIC_CLASSES, CITYSCAPES_CLASSES
from semraft.data.labels.taxonomy import (
    VIPER_CLASSES,
    look_up_ids,
    pack_colors,
    packed_colors,
    read_source_ids,
    require_known_ids,
    viper_instances_of_colors,
)
from semraft.inference.objects.instances import (
    Instances,
    as_regions,
    number_values,
    split_into_parts,
)
from semraft.inference.objects.readers.masks import COLOR, read_pixels, to_values
from semraft.ops.classes import THINGS
from semraft.sample import SourceClass
from semraft.storage.paths import absolute_path

Reader = tuple[Callable[[Path], Instances], str]
"""A function that reads the objects of a label image, and a description of the encoding."""
MIN_BACKGROUND_FRAC = 0.5
MIN_TOP_ROW_FRAC = 0.9
"""A map of the whole scene labels this fraction of the top row, which people and vehicles hardly reach."""
MOTS_IGNORE = 10000
"""The value of regions to ignore in MOTS, which stores 1000 * class + track id."""
MOTS_CLASSES = {1: "car", 2: "pedestrian"}
_CITYSCAPES_ROAD = 7
_BDD_INSTANCES = ("pedestrian", "rider", "car", "truck", "bus", "train", "motorcycle", "bicycle")


def labels_scenery(values: np.ndarray) -> bool:
    """Return whether an image also labels the sky and the buildings at its top."""
    return bool(np.mean(values[0] != 0) >= MIN_TOP_ROW_FRAC)


def has_background(values: np.ndarray) -> bool:
    """Return whether 0 is the background of an image, and not a class such as the road."""
    return bool(np.mean(values == 0) >= MIN_BACKGROUND_FRAC) and not labels_scenery(values)


def decode_public_labels(values: np.ndarray) -> Instances | None:
    """Return the people and vehicles if an image from `to_values` labels a scene as a public dataset does."""
    if has_background(values) or values.min() < 0:
        return None
    if coding := _find_cityscapes_coding([values]):
        return _coded(values, coding[0], _thing_names(CITYSCAPES_CLASSES))
    if not _has_8_bits(values):
        return None
    guess = classes_of_counts(count_arrays([_to_samples(values)]))
    if guess.sure == "guess":
        return None
    ids = look_up_ids(_class_codes(values, guess), guess.table, guess.by_color)
    return _regions_of_classes(ids, _thing_names(guess.classes))


def find_bitmask_reader(pixels: Sequence[np.ndarray]) -> Reader | None:
    """Return the reader of BDD100K's bitmasks, or None if the images from `read_pixels` are not bitmasks."""
    if not all(image.shape[2:] == (4,) for image in pixels) or not _is_bdd_bitmask(pixels):
        return None
    is_panoptic_file = max(image[..., 0].max() for image in pixels) > len(_BDD_INSTANCES)
    names = _thing_names(BDD100K_PANOPTIC_CLASSES) if is_panoptic_file else dict(enumerate(_BDD_INSTANCES, 1))
    return lambda file: _coded(_bdd_codes(file), 1 << 16, names), "BDD100K's bitmasks"


def find_public_reader(
    files: Sequence[Path], images: Sequence[np.ndarray], table: IdTable | None
) -> Reader | None:
    """Return the reader of a public dataset's instances or classes, or None if no dataset matches.

    Args:
        files: A sample of lossless label files.
        images: Their values, from `to_values`.
        table: The label table, if the user has stated it.
    """
    values = np.unique(np.concatenate([np.unique(image) for image in images]))
    if coding := _find_cityscapes_coding(images, files[0].stem.endswith("_instanceIds")):
        per_class, description = coding
        names = _thing_names(CITYSCAPES_CLASSES)
        return lambda file: _coded(_read_values(file), per_class, names), description
    is_mots = np.isin(values, (0, MOTS_IGNORE)) | np.isin(values // 1000, list(MOTS_CLASSES))
    if values.any() and is_mots.all():
        return lambda file: _coded(_read_values(file), 1000, MOTS_CLASSES, are_tracks=True), "MOTS instances"
    if not _has_8_bits(values):
        return None
    # A PNG file holds more than its values: a palette, and the list of classes if semraft wrote it.
    are_png = all(map(png.read_header, files))
    counts = count_labels(files) if are_png else count_arrays(list(map(_to_samples, images)))
    is_named_viper = table == "viper-ids" or "inst" in files[0].parts + absolute_path(files[0]).parts[-3:]
    if values.max() >= COLOR and is_named_viper and is_panoptic(counts.colors):
        return _read_viper_instances, "VIPER's instances"
    guess = classes_of_counts(counts, files[0].name, table)
    if guess.sure == "guess":
        return None
    return lambda file: _read_classes(file, guess), f"classes ({guess.found})"


def _read_values(file: Path) -> np.ndarray:
    return to_values(read_pixels(file), "none")[0]


def _read_classes(file: Path, guess: ClassGuess) -> Instances:
    if png.read_header(file):
        ids = read_source_ids(file, guess.table)
    else:
        ids = require_known_ids(file, _class_codes(_read_values(file), guess), guess.table, guess.by_color)
    return _regions_of_classes(ids, _thing_names(guess.classes))


def _read_viper_instances(file: Path) -> Instances:
    colors = packed_colors(file) if png.read_header(file) else pack_colors(_to_colors(_read_values(file)))
    return _coded(viper_instances_of_colors(file, colors), 1 << 16, _thing_names(VIPER_CLASSES))


def _has_8_bits(values: np.ndarray) -> bool:
    """Return whether all values are ids up to 255 or colors. The void value -1 counts as 255."""
    is_id = (values >= -1) & (values <= 255)
    return bool((is_id | (values // COLOR == 1)).all())


def _to_colors(values: np.ndarray) -> np.ndarray:
    """Unpack the result of `to_values` into RGB. An id becomes a gray level."""
    if not _has_8_bits(values):
        raise ValueError(
            f"holds numbers from {values.min()} to {values.max()}, but class ids range from 0 to 255"
        )
    channels = [np.where(values >= COLOR, values >> shift, values) for shift in (16, 8, 0)]
    return np.dstack(channels).astype(np.uint8)


def _to_samples(values: np.ndarray) -> np.ndarray:
    """Return the channels that a PNG file with these values has: one for ids, and three for colors."""
    return _to_colors(values) if values.max() >= COLOR else values.astype(np.uint8)[..., None]


def _class_codes(values: np.ndarray, guess: ClassGuess) -> np.ndarray:
    """Return the packed colors or the ids by which a label table lists its classes."""
    colors = _to_colors(values)
    return pack_colors(colors) if guess.by_color else colors[..., CHANNELS.index(guess.channel or "red")]


def _find_cityscapes_coding(images: Sequence[np.ndarray], is_named: bool = False) -> tuple[int, str] | None:
    """Recognize instances with Cityscapes' classes. Return the factor of the class, and a description."""
    values = np.unique(np.concatenate([np.unique(image) for image in images]))
    zeros = np.mean([np.mean(image == 0) for image in images])
    if zeros < MIN_BACKGROUND_FRAC and _CITYSCAPES_ROAD * 256 in values and values.max() < 34 * 256:
        return 256, "KITTI's instances (256 x class + number)"
    is_instance = np.isin(values // 1000, list(_thing_names(CITYSCAPES_CLASSES)))
    if _CITYSCAPES_ROAD in values and (is_named or is_instance.any()) and (is_instance | (values < 34)).all():
        return 1000, "Cityscapes' instanceIds"
    return None


def _regions_of_classes(ids: np.ndarray, names: dict[int, str]) -> Instances:
    """Return the connected regions of the named classes in an image of class ids."""
    parts, found = split_into_parts(np.where(np.isin(ids, list(names)), ids.astype(np.int32) + 1, 0))
    return as_regions(Instances(parts, tuple(names[value - 1] for value in found.tolist())))


def _thing_names(classes: Sequence[SourceClass]) -> dict[int, str]:
    return {entry.id: entry.name or str(entry.id) for entry in classes if entry.common in THINGS}


def _coded(values: np.ndarray, per_class: int, names: dict[int, str], are_tracks: bool = False) -> Instances:
    """Extract the named classes from an image of class ids, or of `per_class` * class + instance."""
    classes = np.where(values < per_class, values, values // per_class)
    ids, found = number_values(np.where(np.isin(classes, list(names)), values, 0))
    named = tuple(names[value // per_class or value] for value in found.tolist())
    return Instances(ids, named, None, found.astype(np.int64) if are_tracks else None, found < per_class)


def _is_bdd_bitmask(images: Sequence[np.ndarray]) -> bool:
    """Return whether red holds a class, green four flags, and blue and alpha the number of an instance."""
    red, green, _, alpha = np.max([image.max(axis=(0, 1)) for image in images], axis=0)
    return bool(
        0 < red <= 40 and green < 16 and alpha and any((image[..., 3] % 255).any() for image in images)
    )


def _bdd_codes(file: Path) -> np.ndarray:
    red, _, blue, alpha = np.moveaxis(read_pixels(file).astype(np.int32), 2, 0)
    return np.asarray(np.where(red > 0, red << 16 | blue << 8 | alpha, 0))
