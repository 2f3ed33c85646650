"""Recognition of the encoding of label images: a mask, object numbers, classes, or a dataset's format."""

from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from semraft.config.data import ID_TABLES
from semraft.config.label_models import ObjectOptions
from semraft.data.files.channels import CHANNELS
from semraft.data.files.pictures import read_ids
from semraft.data.labels.label_counts import count_array
from semraft.data.labels.label_images import classes_of_counts, count_colors, identify_classes, is_panoptic
from semraft.data.labels.public_classes import BDD100K_PANOPTIC_CLASSES, CITYSCAPES_CLASSES
from semraft.data.labels.taxonomy import VIPER_CLASSES, read_source_ids, viper_instances
from semraft.inference.objects.detections import MAX_OBJECTS
from semraft.inference.objects.instances import (
    Instances,
    as_regions,
    number_parts,
    number_values,
    split_into_parts,
)
from semraft.inference.objects.masks import COLOR, Blending, fill_from_nearest, read_pixels, to_values
from semraft.notices import option, warn
from semraft.ops.classes import THINGS
from semraft.sample import SourceClass
from semraft.storage.paths import absolute_path

MIN_BACKGROUND_FRAC = 0.5
MIN_BORDER_FRAC = 0.75
"""A value other than 0 is the background only if it fills this fraction of the border."""
MIN_PART_PIXELS = 100
OUTLINE_FRAC = 0.01
"""Half the width of the widest void outline, as a fraction of the image."""
MOTS_IGNORE = 10000
"""The value of regions to ignore in MOTS, which stores 1000 * class + track id."""
_MOTS = {1: "car", 2: "pedestrian"}
_WHITE = (255, 65535, -1)
_VOC_VOID = COLOR | 0xE0E0C0
_CITYSCAPES_ROAD = 7
_BDD_INSTANCES = ("pedestrian", "rider", "car", "truck", "bus", "train", "motorcycle", "bicycle")


class Encoding(NamedTuple):
    """A rule that converts the values of a label image to objects."""

    description: str
    background: int | None = 0
    """With None, every value except 0 is background."""
    void: tuple[int, ...] = ()
    is_mask: bool = False
    are_classes: bool = False
    are_tracks: bool = False
    outlines: tuple[int, ...] = ()
    """The void values that outline the objects."""

    def decode(self, values: np.ndarray) -> Instances:
        """Return the objects of an image."""
        # A void outline straddles the true edge, so its inner half belongs to the object.
        values = fill_from_nearest(values, np.isin(values, self.outlines), _outline_px(values))
        shown = values == 0 if self.background is None else ~np.isin(values, (self.background, *self.void))
        if self.is_mask:
            return as_regions(Instances(number_parts(shown)))
        ids, found = (split_into_parts if self.are_classes else number_values)(
            np.where(shown, values + (values >= 0), 0)  # The value 0 can be an object.
        )
        found = found - (found > 0)
        names = tuple(map(str, found.tolist())) if self.are_classes and (found < COLOR).all() else None
        objects = Instances(ids, names, None, found if self.are_tracks else None)
        return as_regions(objects) if self.are_classes else objects


def recognize_values(
    images: Sequence[np.ndarray], is_soft: bool, name: str, stated: str = "auto"
) -> Encoding:
    """Infer from a sample of integer images how they encode objects.

    Args:
        images: The images, from `to_values`.
        is_soft: Whether their edges were soft. Their values are then not exact enough to be ids.
        name: The name of the images in warnings.
        stated: The format that the user has stated.
    """
    if stated in ("mask", "inverted-mask"):
        return Encoding(f"a mask ({stated})", 0 if stated == "mask" else None, is_mask=True)
    counts: Counter[int] = Counter()
    each = [np.unique(image, return_counts=True) for image in images]
    for found, sizes in each:
        counts.update(dict(zip(found.tolist(), sizes.tolist(), strict=True)))
    background, notes = 0, ["soft edges made sharp"] * is_soft
    ((commonest, pixels),) = counts.most_common(1)
    is_plain = stated == "auto" and (commonest >= COLOR or len(counts) == 2)
    if commonest and (is_plain or (commonest in _WHITE and stated != "classes")):
        border = np.concatenate([edge for image in images for edge in (*image[[0, -1]], *image.T[[0, -1]])])
        if pixels > MIN_BACKGROUND_FRAC * counts.total() and np.mean(border == commonest) > MIN_BORDER_FRAC:
            background = commonest
            notes.append(f"background {_spell(background)}")
            if stated == "instances":
                warn(f"{name}: {commonest} surrounds the objects, so it is read as the background")
            elif len(counts) == 2 and 0 in counts and commonest > 0:
                warn(
                    f"{name}: {pixels / counts.total():.0%} of the mask is set, so it is read as inverted. "
                    f"If the objects do fill the frame, pass {_way_to_state('mask')}"
                )
    values = counts.keys() - {background}
    void = outlines = tuple[int, ...]()
    for value in _void_candidates(values):
        shapes = {_void_shape(image, value, background) for image in images}
        is_void = stated == "classes" or value == _VOC_VOID or bool(shapes - {None})
        void, outlines = void + (value,) * is_void, outlines + (value,) * ("outline" in shapes)
        warn(
            f"{name}: {_spell(value)} looks like pixels to ignore, so it is read as the background. If it is "
            "an object, give it another number"
            if is_void
            else f"{name}: {value} is shaped like an object and is read as one. If it is void, set it to 0"
        )
    values -= set(void)
    notes += [f"{_spell(value)} is void" for value in void]
    noun = "color" if max(values, default=0) >= COLOR else "number"
    encoding = Encoding(f"one {noun} for each object", background, void, outlines=outlines)
    if len(values) == 1 and stated == "auto" and max(values) in (0, 1, *_WHITE):
        encoding = encoding._replace(description="a mask", is_mask=True)
    elif stated == "classes" or (stated == "auto" and (is_soft or _look_like_classes(images, encoding))):
        encoding = encoding._replace(
            description=f"one {noun} for each class, split into its parts", are_classes=True
        )
    elif noun == "number" and not is_soft:
        # Tools that restart the numbering in each frame leave no gaps.
        used = [set(found.tolist()) & values for found, _ in each]
        encoding = encoding._replace(are_tracks=any(len(own) < max(own, default=0) for own in used))
    return encoding._replace(description=encoding.description + (f" ({', '.join(notes)})" if notes else ""))


def _way_to_state(kind: str) -> str:
    flag = option("objects_format")
    return f"{flag} {kind}" if flag.startswith("--") else "it as semraft.Instances(ids)"


def _spell(value: int) -> str:
    return str(tuple((value - COLOR).to_bytes(3))) if COLOR <= value < 2 * COLOR else str(value)


def _void_candidates(values: set[int]) -> list[int]:
    """Return the values that datasets use for pixels to ignore, unless they continue the objects' numbers."""
    others = values - {*_WHITE, _VOC_VOID, MOTS_IGNORE}
    top = max(others, default=0)
    void = {-1, 65535, _VOC_VOID} if others else set()
    if others and top < 200 and (top < 50 or len(others) > top / 4):  # Not gray levels such as 85, 170, 255.
        void.add(255)
    if top < MOTS_IGNORE / 2:
        void.add(MOTS_IGNORE)
    return sorted(void & values)


def _outline_px(image: np.ndarray) -> float:
    return OUTLINE_FRAC * int(max(image.shape)) + 2


def _void_shape(image: np.ndarray, value: int, background: int) -> str | None:
    """Return "outline" or "region" if the pixels of a value lie as void pixels do, or None for an object."""
    own, others = image == value, (image != value) & (image != background)
    if not own.any():
        return None
    near, outside = (cv2.distanceTransform((~mask).view(np.uint8), cv2.DIST_C, 3) for mask in (others, own))
    rim = others & (cv2.erode(others.view(np.uint8), np.ones((3, 3))) == 0)
    if np.mean(near[own] <= 2 * _outline_px(image)) > 0.5 and np.mean(outside[rim] <= 1) > 0.5:
        return "outline"
    is_band = max(own.any(axis=0).mean(), own.any(axis=1).mean()) > 0.9  # A hood, the sky or padding.
    is_mots = value == MOTS_IGNORE and np.isin(image[others] // 1000, list(_MOTS)).all() and others.any()
    return "region" if is_band or is_mots or _has_distant_parts(Instances(own.astype(np.int32))) else None


def _look_like_classes(images: Sequence[np.ndarray], encoding: Encoding) -> bool:
    """Return whether values often cover regions that are too far apart to be one partly hidden object."""
    found = [objects for objects in map(encoding.decode, images) if 0 < objects.count <= MAX_OBJECTS]
    return bool(found) and sum(map(_has_distant_parts, found)) >= len(found) / 4


def _has_distant_parts(objects: Instances, least: int = 2) -> bool:
    for number, (left, top, right, bottom) in enumerate(objects.boxes, 1):
        window = objects.ids[top:bottom, left:right]
        _, parts, stats, _ = cv2.connectedComponentsWithStats((window == number).view(np.uint8))
        large = np.flatnonzero(stats[1:, cv2.CC_STAT_AREA] >= MIN_PART_PIXELS) + 1
        if len(large) > 1:
            gap_px = int(stats[large, 2:4].max()) // 4 + 2
            groups = number_parts(cv2.dilate((window > 0).view(np.uint8), np.ones((gap_px, gap_px))) > 0)
            if len(np.unique(groups[np.isin(parts, large)])) >= least:
                return True
    return False


def decode_array(array: np.ndarray) -> Instances:
    """Return the objects of an image in memory.

    Each number is one object, unless the image is a mask or holds the labels of a public dataset.
    """
    values, is_soft = to_values(array, "levels")
    if is_soft and array.dtype.kind != "f":
        warn("objects: the values are blended along the edges, so they are read as a soft mask, not as ids")
    if not is_soft and (known := _decode_public_labels(array, values)) is not None:
        return known
    has_numbers = not is_soft and (array.ndim == 2 or values.max() < COLOR)
    stated = "instances" if has_numbers and not _is_mask(values, array.dtype, "objects") else "auto"
    # One image does not show whether its numbers are the same in the next frame.
    encoding = recognize_values([values], is_soft, "objects", stated)._replace(are_tracks=False)
    found = encoding.decode(values)
    if stated == "instances" and found.count <= MAX_OBJECTS and _has_distant_parts(found):
        # A tree can divide one object into two parts. Labels without a background are reported later.
        if np.mean(found.ids == 0) >= MIN_BACKGROUND_FRAC and _has_distant_parts(found, least=3):
            warn(
                "objects: a number has distant parts, so it may be a class. Pass `objects=array > 0` for "
                "classes, or `objects=semraft.Instances(array)` if each number is one object"
            )
        return as_regions(found)
    return found


def _decode_public_labels(array: np.ndarray, values: np.ndarray) -> Instances | None:
    """Return the people and vehicles if an array labels the whole scene as a public dataset does."""
    if np.mean(values == 0) >= MIN_BACKGROUND_FRAC or values.min() < 0:
        return None
    if coding := _find_cityscapes_coding([values]):
        return _coded(values, coding[0], _thing_names(CITYSCAPES_CLASSES))
    if array.max() > 255:
        return None
    samples = np.atleast_3d(values if values.max() <= 255 else array)[..., :3].astype(np.uint8)
    guess = classes_of_counts(count_array(samples))
    if guess.sure == "guess":
        return None
    names = _thing_names(guess.classes)
    if not guess.by_color:
        return _regions_of_classes(samples[..., CHANNELS.index(guess.channel or "red")], names)
    ids = np.full(values.shape, -1)
    for entry in reversed(guess.classes):  # The first class of a color wins.
        if entry.id in names:
            ids[(samples == entry.color).all(axis=2)] = entry.id
    return _regions_of_classes(ids, names)


def _is_mask(values: np.ndarray, dtype: np.dtype, name: str) -> bool:
    """Return whether an image of exact numbers is a mask, as opposed to the ids of one or more objects."""
    top, shown = int(values.max()), values != 0
    if top not in (1, *_WHITE) or (values[shown] != top).any():
        return False
    if dtype.kind in "bf" or top == np.iinfo(dtype).max or shown.mean() > MIN_BACKGROUND_FRAC:
        return True
    if number_parts(shown).max() == 1:
        return False
    is_mask = (dtype.itemsize == 1 or top > 1) and _has_distant_parts(Instances(shown.astype(np.int32)))
    warn(
        f"{name}: the parts with the number {top} are {'several objects' if is_mask else 'one object'}. "
        "A mask of bools, or of 0 and 255 in 8 bits, always has an object for each part"
    )
    return is_mask


def choose_reader(files: Sequence[Path], options: ObjectOptions) -> tuple[Callable[[Path], Instances], str]:
    """Infer the encoding from a sample of label images, and return a reader and its description.

    Raises:
        ValueError: The images are photographs, or hold classes of an unknown table.
    """
    pixels, stated = [read_pixels(file) for file in files], options.objects_format
    if stated == "auto" and all(image.shape[2:] == (4,) for image in pixels) and _is_bdd_bitmask(pixels):
        is_panoptic_file = max(image[..., 0].max() for image in pixels) > len(_BDD_INSTANCES)
        names = (
            _thing_names(BDD100K_PANOPTIC_CLASSES) if is_panoptic_file else dict(enumerate(_BDD_INSTANCES, 1))
        )
        return lambda file: _coded(_bdd_codes(file), 1 << 16, names), "BDD100K's bitmasks"
    suffixes = {file.suffix.lower() for file in files}
    is_lossy = bool(suffixes & {".jpg", ".jpeg", ".webp"})
    is_exact = not is_lossy and (stated in ("instances", "classes") or bool(options.label_table))
    blending: Blending = "none" if is_exact else "any" if stated == "auto" else "levels"
    images, soft = zip(*(to_values(image, blending) for image in pixels), strict=True)
    blending, top = blending if is_lossy or any(soft) else "none", max(image.max() for image in images)
    if suffixes & {".jpg", ".jpeg"} and 1 < top < 50:
        raise ValueError("is a JPEG file of small numbers, which compression has changed: save them as PNG")
    may_be_known = (stated == "auto" or options.label_table) and suffixes == {".png"} and not any(soft)
    if may_be_known and (known := _dataset_reader(files, images, options)):
        return known
    stated = "classes" if stated == "auto" and options.object_classes else stated
    has_16_bits = all(image.dtype.itemsize > 1 for image in pixels)
    if stated == "auto" and has_16_bits and suffixes == {".png"} and not any(soft) and top < COLOR:
        fullest = max(images, key=lambda image: len(np.unique(image)))
        stated = "auto" if _is_mask(fullest, pixels[0].dtype, str(files[0])) else "instances"
    encoding = recognize_values(images, any(soft), str(files[0]), stated)
    background = np.mean([np.mean(encoding.decode(image).ids == 0) for image in images])
    if stated == "auto" and background < MIN_BACKGROUND_FRAC and not (encoding.is_mask or has_16_bits):
        raise ValueError(
            f"only {background:.0%} is background, so these seem to be classes, but of no known table. Name "
            f"it with {option('label_table')} ({', '.join(ID_TABLES)}), list the numbers of the classes that "
            f"may move with {option('object_classes')}, or pass {option('objects_format')} instances"
        )
    return lambda file: encoding.decode(to_values(read_pixels(file), blending)[0]), encoding.description


def read_own_instances(file: Path) -> Instances:
    """Read an image that `semraft label` wrote, in which every number other than 0 is an object."""
    return Instances(number_values(read_ids(file))[0])


def _dataset_reader(
    files: Sequence[Path], images: Sequence[np.ndarray], options: ObjectOptions
) -> tuple[Callable[[Path], Instances], str] | None:
    """Return the reader of a public dataset's instances or classes, or None if no dataset matches."""
    values, table = np.unique(np.concatenate([np.unique(image) for image in images])), options.label_table
    top = values.max()
    is_named_viper = table == "viper-ids" or "inst" in files[0].parts + absolute_path(files[0]).parts[-3:]
    if top >= COLOR and is_named_viper and is_panoptic(count_colors(files[:2])):
        things = _thing_names(VIPER_CLASSES)
        return lambda file: _coded(viper_instances(file), 1 << 16, things), "VIPER's instances"
    if coding := _find_cityscapes_coding(images, files[0].stem.endswith("_instanceIds")):
        per_class, description = coding
        return lambda file: _coded(read_ids(file), per_class, _thing_names(CITYSCAPES_CLASSES)), description
    if top >= 1000 and ((values == 0) | (values == MOTS_IGNORE) | np.isin(values // 1000, list(_MOTS))).all():
        return lambda file: _coded(read_ids(file), 1000, _MOTS, are_tracks=True), "MOTS instances"
    if 255 < top < COLOR:
        return None
    guess = identify_classes(files, files[0].name, table)
    if guess.sure == "guess":
        return None
    names = _thing_names(guess.classes)
    return lambda file: _regions_of_classes(
        read_source_ids(file, guess.table), names
    ), f"classes ({guess.found})"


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
