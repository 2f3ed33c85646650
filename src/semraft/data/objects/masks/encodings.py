"""Recognition of the encoding of label images: a mask, object numbers, classes, or a dataset's format."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from semraft.config.data import ID_TABLES
from semraft.config.label_models import ObjectOptions
from semraft.data.files.pictures import read_ids
from semraft.data.labels.synonyms import name_objects
from semraft.data.objects.detections import MAX_OBJECTS
from semraft.data.objects.doubts import Doubt, doubt, way_to_state
from semraft.data.objects.ids import as_regions, number_values, split_into_parts
from semraft.data.objects.masks.class_numbers import find_car_class
from semraft.data.objects.masks.images import (
    COLOR,
    VOC_VOID,
    Blending,
    fill_from_nearest,
    find_meaning,
    is_lossy,
    read_pixels,
    to_values,
)
from semraft.data.objects.masks.nesting import are_small_ids, fills_box, has_void
from semraft.data.objects.masks.public_labels import (
    MIN_BACKGROUND_FRAC,
    MOTS_CLASSES,
    MOTS_IGNORE,
    KnownTable,
    Reader,
    find_bitmask_reader,
    find_public_reader,
    labels_scenery,
    spell_value,
)
from semraft.data.objects.masks.score_maps import Meaning, cut_score_map
from semraft.sample.instances import Instances, number_parts
from semraft.system.notices import option, warn

MIN_BORDER_FRAC = 0.75
"""A value other than 0 is the background only if it fills this fraction of the border."""
MIN_PART_PIXELS = 100
OUTLINE_FRAC = 0.01
"""Half the width of the widest void outline, as a fraction of the image."""
_WHITE = (255, 65535, -1)
_MASK_FORMATS = "mask", "inverted-mask"
_TABLE_NEEDS = "it needs class ids from 0 to 255 as in a PNG, without lossy compression or interpolation"


class Encoding(NamedTuple):
    """A rule that converts the values of a label image to objects."""

    description: str
    background: int | None = 0
    """With None, every value except 0 is background."""
    void: tuple[int, ...] = ()
    is_mask: bool = False
    are_classes: bool = False
    are_tracks: bool = False
    may_be_classes: bool = False
    """Whether each object is marked as a region, which is right for objects and for classes."""
    outlines: tuple[int, ...] = ()
    """The void values that outline the objects."""

    def decode(self, values: np.ndarray) -> Instances:
        """Return the objects of an image."""
        # A void outline straddles the true edge, so its inner half belongs to the object.
        values = fill_from_nearest(values, np.isin(values, self.outlines), _outline_px(values))
        is_object = (
            values == 0 if self.background is None else ~np.isin(values, (self.background, *self.void))
        )
        if self.is_mask:
            return as_regions(Instances(number_parts(is_object)))
        ids, object_values = (split_into_parts if self.are_classes else number_values)(
            np.where(is_object, values + (values >= 0), 0)  # The value 0 can be an object.
        )
        object_values = object_values - (object_values > 0)
        names = (
            tuple(map(str, object_values.tolist()))
            if self.are_classes and (object_values < COLOR).all()
            else None
        )
        objects = Instances(ids, names, None, object_values if self.are_tracks else None)
        return as_regions(objects) if self.are_classes or self.may_be_classes else objects


def recognize_values(images: Sequence[np.ndarray], is_soft: bool, stated: str = "auto") -> Encoding:
    """Infer from a sample of integer images how they encode objects.

    Args:
        images: The images, from `to_values`.
        is_soft: Whether their edges were soft. Their values are then not exact enough to be ids.
        stated: The format that the user has stated.
    """
    if stated in _MASK_FORMATS:
        return Encoding(f"a mask ({stated})", 0 if stated == "mask" else None, is_mask=True)
    numbers, sizes = np.unique(np.concatenate(images, axis=None), return_counts=True)
    counts = Counter(dict(zip(numbers.tolist(), sizes.tolist(), strict=True)))
    background, notes = 0, ["soft edges made sharp"] * is_soft
    ((commonest, pixels),) = counts.most_common(1)
    is_plain = stated == "auto" and (commonest >= COLOR or len(counts) == 2)
    if commonest and (is_plain or (commonest in _WHITE and stated != "classes")):
        border = np.concatenate([edge for image in images for edge in (*image[[0, -1]], *image.T[[0, -1]])])
        if pixels > MIN_BACKGROUND_FRAC * counts.total() and np.mean(border == commonest) > MIN_BORDER_FRAC:
            background = commonest
            notes.append(f"background {spell_value(background)}")
            is_inverted = stated != "instances" and len(counts) == 2 and 0 in counts and commonest > 0
            if is_inverted and not any(map(labels_scenery, images)):
                doubt(
                    f"{pixels / counts.total():.0%} of the mask is set, so it may be inverted",
                    f"pass {way_to_state('mask', 'inverted-mask')}",
                )
    values = counts.keys() - {background}
    void = outlines = tuple[int, ...]()
    for value in _void_candidates(values, images):
        shapes = {_void_shape(image, value, background) for image in images}
        is_void = stated == "classes" or value == VOC_VOID or bool(shapes - {None})
        void, outlines = void + (value,) * is_void, outlines + (value,) * ("outline" in shapes)
        if "parts" in shapes or ("outline" in shapes and value not in (255, VOC_VOID)):
            warn(f"objects: the pixels of {spell_value(value)} are void, because they form no object")
        elif not is_void:
            doubt(
                f"{spell_value(value)} may be an object, or pixels to ignore",
                f"set void to 0, or give the object another number, or pass {way_to_state('instances')}",
            )
    values -= set(void)
    notes += [f"{spell_value(value)} is void" for value in void]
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
        ids_per_frame = [set(np.unique(image).tolist()) & values for image in images]
        encoding = encoding._replace(
            are_tracks=any(len(frame_ids) < max(frame_ids, default=0) for frame_ids in ids_per_frame)
        )
    return encoding._replace(description=encoding.description + (f" ({', '.join(notes)})" if notes else ""))


def _void_candidates(values: set[int], images: Sequence[np.ndarray]) -> list[int]:
    """Return the values that datasets use for pixels to ignore, unless they continue the objects' numbers."""
    others = values - {*_WHITE, VOC_VOID, MOTS_IGNORE}
    top = max(others, default=0)
    void = {-1, 65535, VOC_VOID} if others else set()
    if 255 in values and (are_small_ids(others) or any(map(has_void, images))):
        void.add(255)
    if top < MOTS_IGNORE / 2:
        void.add(MOTS_IGNORE)
    return sorted(void & values)


def _outline_px(image: np.ndarray) -> float:
    return OUTLINE_FRAC * int(max(image.shape)) + 2


def _void_shape(image: np.ndarray, value: int, background: int) -> str | None:
    """Return "outline", "region" or "parts" if the pixels of a value lie as void pixels do, or None."""
    region, objects = image == value, (image != value) & (image != background)
    if not region.any():
        return None
    near, outside = (
        cv2.distanceTransform((~mask).view(np.uint8), cv2.DIST_C, 3) for mask in (objects, region)
    )
    rim = objects & (cv2.erode(objects.view(np.uint8), np.ones((3, 3))) == 0)
    if np.mean(near[region] <= 2 * _outline_px(image)) > 0.5 and np.mean(outside[rim] <= 1) > 0.5:
        return "outline"
    is_band = max(region.any(axis=0).mean(), region.any(axis=1).mean()) > 0.9  # A hood, the sky or padding.
    is_mots = (
        value == MOTS_IGNORE and np.isin(image[objects] // 1000, list(MOTS_CLASSES)).all() and objects.any()
    )
    if is_band or is_mots:
        return "region"
    # The saturated parts of a soft mask lie apart too, but the other values form a rim around them.
    is_smaller = 0 < objects.sum() < region.sum()
    is_rim = is_smaller and np.percentile(outside[objects], 75) <= 2 * _outline_px(image)
    ids = region.astype(np.int32)
    return "parts" if not is_rim and (not fills_box(ids)[0] or _has_distant_parts(Instances(ids))) else None


def _look_like_classes(images: Sequence[np.ndarray], encoding: Encoding) -> bool:
    """Return whether values often cover regions that are too far apart to be one partly hidden object."""
    frame_objects = [objects for objects in map(encoding.decode, images) if 0 < objects.count <= MAX_OBJECTS]
    return bool(frame_objects) and sum(map(_has_distant_parts, frame_objects)) >= len(frame_objects) / 4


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


def decode_array(array: np.ndarray, table: KnownTable) -> Instances:
    """Return the objects of an image in memory.

    Each number is one object, unless the image is a mask or holds the labels of a public dataset.
    """
    array, proven, *_ = cut_score_map(array, table.meaning)
    table.keep_meaning(proven)
    values, is_soft = to_values(array, "none" if table.stated else "levels")
    if not (is_soft or array.dtype == bool) and (decode := table.find_decoder([values])):
        return decode(values)
    if table.stated:
        warn(f"objects: label_table is not applied, because {_TABLE_NEEDS}")
    has_numbers = not is_soft and (array.ndim == 2 or values.max() < COLOR)
    stated = "instances" if has_numbers and not _is_mask(values, array.dtype) else "auto"
    # One image does not show whether its numbers are the same in the next frame.
    encoding = recognize_values([values], is_soft, stated)._replace(are_tracks=False)
    instances = encoding.decode(values)
    if not encoding.is_mask and 1 < instances.count <= MAX_OBJECTS and _shows_scenery(instances):
        doubt(
            "the labels fill the top or the bottom of the frame, so they seem to be classes",
            f"name their table with {option('label_table')}, or pass `np.isin(classes, ids_of_people_and_"
            "vehicles)`. If each number is one object, pass `semraft.Instances(array)`",
        )
    if stated != "instances" or instances.count > MAX_OBJECTS:
        return instances
    if _has_distant_parts(instances, least=3):  # A tree can divide one object into two parts.
        return encoding._replace(are_classes=True).decode(values)
    if _has_distant_parts(instances) or _may_be_classes([values]):
        return as_regions(instances)
    return instances


def _shows_scenery(instances: Instances) -> bool:
    """Return whether labels include the sky, or the road and most of the frame."""
    is_filled = bool(np.mean(instances.ids == 0) < MIN_BACKGROUND_FRAC)
    return labels_scenery(instances.ids) or (is_filled and labels_scenery(instances.ids[::-1]))


def _may_be_classes(images: Sequence[np.ndarray]) -> bool:
    """Return whether the numbers of objects are also the classes of a common segmenter.

    Raises:
        ValueError: The number of the cars has several parts, which may be one object or several.
    """
    if (car_class := find_car_class(images)) is None:
        return False
    car, table = car_class
    areas = (np.bincount(number_parts(image == car).ravel())[1:] for image in images)
    if 2 * sum(np.sum(parts >= MIN_PART_PIXELS) > 1 for parts in areas) >= len(images):
        doubt(
            f"the number {car} has several parts, and is also the class of all cars in {table}",
            f"pass {way_to_state('classes', 'instances')}",
        )
    return True


def _is_mask(values: np.ndarray, dtype: np.dtype) -> bool:
    """Return whether an image of exact numbers is a mask, as opposed to the ids of one or more objects."""
    top, shown = int(values.max()), values != 0
    if top not in (1, *_WHITE) or (values[shown] != top).any():
        return False
    is_saturated = dtype.kind in "bf" or top == np.iinfo(dtype).max
    return bool(is_saturated or shown.mean() > MIN_BACKGROUND_FRAC or number_parts(shown).max() > 1)


def choose_reader(files: Sequence[Path], options: ObjectOptions, known: KnownTable) -> Reader:
    """Infer the encoding from a sample of label images, and return a reader and its description.

    Raises:
        ValueError: The images are photographs, or hold classes that no known table can read.
    """
    meaning = _settle_meaning(files, options, known)
    stated = options.objects_format
    read = partial(read_pixels, known=meaning, is_mask=stated in _MASK_FORMATS)
    pixels = list(map(read, files))
    is_binary = all(image.dtype == bool for image in pixels)
    table = options.label_table
    if stated == "auto" and (bitmasks := find_bitmask_reader(pixels)):
        return bitmasks
    are_lossy = any(map(is_lossy, files))
    is_stated_exact = not are_lossy and (stated in ("instances", "classes") or bool(table))
    blending: Blending = "none" if is_stated_exact else "any" if stated == "auto" else "levels"
    _require_sharp_edges(pixels, blending)
    with known.reading(is_settled=True):
        images, soft = zip(*(to_values(image, blending) for image in pixels), strict=True)
    are_exact = not are_lossy and not any(soft)
    blending = "none" if are_exact else blending
    top = max(image.max() for image in images)
    if are_lossy and files[0].suffix.lower() != ".webp" and 1 < top < 50:
        raise ValueError("is a JPEG file of small numbers, which compression has changed: save them as PNG")
    may_be_public = are_exact and not is_binary and (stated == "auto" or table)
    if may_be_public and (public := find_public_reader(files, images, known)):
        return public

    stated = "classes" if stated == "auto" and options.object_classes else stated
    is_guessed = stated == "auto"
    # `argmax` returns 64 bits, so a wide type does not show that small numbers are instances.
    has_16_bits = top < COLOR and (top > 255 or all(image.dtype == np.uint16 for image in pixels))
    if is_guessed and has_16_bits and are_exact:
        fullest = max(images, key=lambda image: len(np.unique(image)))
        stated = "auto" if _is_mask(fullest, pixels[0].dtype) else "instances"
    encoding = recognize_values(images, any(soft), stated)
    if is_guessed and not encoding.is_mask:
        decoded = [encoding.decode(image).ids for image in images]
        is_wide = all(image.dtype.itemsize > 1 for image in pixels)
        may_be_crowd = is_wide and not any(map(labels_scenery, decoded))
        if not may_be_crowd:
            _require_background(decoded, are_exact, bool(table))
        encoding = encoding._replace(may_be_classes=not encoding.are_classes and _may_be_classes(images))
    if table:
        warn(f"{files[0]}: {option('label_table')} is not applied, because {_TABLE_NEEDS}")
    return partial(_read_encoded, encoding, read, blending), encoding.description


def _require_sharp_edges(pixels: Sequence[np.ndarray], blending: Blending) -> None:
    """Raise a doubt that half of the labeled images cause. A segmenter leaves specks in a few by chance."""
    labeled = [image for image in pixels if image.any()]
    doubts = []
    for image in labeled:
        try:
            to_values(image, blending)
        except Doubt as error:
            doubts.append(error)
    if doubts and 2 * len(doubts) >= len(labeled):
        raise doubts[0]


def _settle_meaning(files: Sequence[Path], options: ObjectOptions, known: KnownTable) -> Meaning:
    """Decide once what floats mean, so that the order in which the frames are read does not matter."""
    if options.objects_format in ("instances", "classes"):
        return "stated ids"
    known.keep_meaning(find_meaning(files, known.meaning))
    return "classes" if known.meaning == "unknown" and options.object_classes else known.meaning


def _read_encoded(
    encoding: Encoding, read: Callable[[Path], np.ndarray], blending: Blending, file: Path
) -> Instances:
    values, _ = to_values(read(file), blending)
    return encoding.decode(values)


def _require_background(decoded: Sequence[np.ndarray], are_exact: bool, has_table: bool) -> None:
    """Raise a ValueError if the objects cover so much of the images that they must include the scenery."""
    background = np.mean([np.mean(ids == 0) for ids in decoded])
    if background >= MIN_BACKGROUND_FRAC:
        return
    finding = f"only {background:.0%} is background, so these seem to be classes"
    if has_table or not are_exact:
        raise ValueError(f"{finding}, but {option('label_table')} cannot be applied, because {_TABLE_NEEDS}")
    raise ValueError(
        f"{finding}, but of no known table. Name it with {option('label_table')} ({', '.join(ID_TABLES)}), "
        f"list the numbers of the classes that may move with {option('object_classes')}, or pass "
        f"{option('objects_format')} instances"
    )


def read_own_instances(folder: Path, file: Path) -> Instances:
    """Read an image in the folder of instances that `semraft label` wrote, with the classes beside it."""
    ids = number_values(read_ids(file))[0]
    beside = folder.with_name("classes") / file.relative_to(folder)
    has_classes = beside.is_file() and (labels := read_ids(beside)).shape == ids.shape
    return Instances(ids, name_objects(ids, labels) if has_classes else None)
