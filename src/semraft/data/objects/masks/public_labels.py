"""Recognition of label images that hold the classes or the instances of a public dataset."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path

import numpy as np

from semraft.config.data import ID_TABLES, IdTable
from semraft.data.files import png
from semraft.data.files.channels import CHANNELS
from semraft.data.labels.label_counts import LabelCounts, count_arrays, count_labels
from semraft.data.labels.label_images import ClassGuess, classes_of_counts, is_panoptic
from semraft.data.labels.label_tables import MAX_FOREIGN_FRAC, count_classes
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
from semraft.data.objects.checks import check_table
from semraft.data.objects.doubts import reading_source
from semraft.data.objects.ids import as_regions, number_values, split_into_parts
from semraft.data.objects.masks.images import COLOR, read_pixels, to_values
from semraft.data.objects.masks.score_maps import Meaning
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, SourceClass
from semraft.sample.instances import Instances
from semraft.storage.paths import absolute_path
from semraft.system.notices import join_some, option

type Reader = tuple[Callable[[Path], Instances], str]
"""A function that reads the objects of a label image, and a description of the encoding."""
type Decode = Callable[[np.ndarray], Instances]
"""A function that returns the objects of an image from `to_values`."""
MIN_BACKGROUND_FRAC = 0.5
MIN_TOP_ROW_FRAC = 0.9
"""A map of the whole scene labels this fraction of the top row, which people and vehicles hardly reach."""
MOTS_IGNORE = 10000
"""The value of regions to ignore in MOTS, which stores 1000 * class + track id."""
MAX_FIRST_MOTS_TRACK = 100
MOTS_CLASSES = {1: "car", 2: "pedestrian"}
_CITYSCAPES_ROAD = 7
_BDD_INSTANCES = ("pedestrian", "rider", "car", "truck", "bus", "train", "motorcycle", "bicycle")


def labels_scenery(values: np.ndarray) -> bool:
    """Return whether an image also labels the sky and the buildings at its top."""
    return bool(np.mean(values[0] != 0) >= MIN_TOP_ROW_FRAC)


def has_background(values: np.ndarray) -> bool:
    """Return whether 0 is the background of an image, and not a class such as the road."""
    return bool(np.mean(values == 0) >= MIN_BACKGROUND_FRAC) and not labels_scenery(values)


class KnownTable:
    """The label table of one source of labels, which the user has stated or an earlier frame has shown.

    A table can be recognized only in a typical street with a car, so it is kept for the other frames.

    Raises:
        ValueError: The stated table is unknown.
    """

    def __init__(self, stated: IdTable | None = None) -> None:
        if stated is not None and stated not in ID_TABLES:
            raise ValueError(f"{option('label_table', stated)} is unknown: use {', '.join(ID_TABLES)}")
        self.stated = stated
        self.of_scores: dict[int, Decode] = {}
        """How scores have been decoded, by their number of classes."""
        self.is_settled = False
        """Whether a doubt about a frame's labels causes only a warning."""
        self._notices: set[str] = set()
        self._proven: Meaning = "unknown"
        self._classes: ClassGuess | None = None
        self._coding: tuple[int, str] | None = None

    def reading(self, is_settled: bool = False) -> AbstractContextManager[None]:
        """Return the context in which the source's labels are read."""
        return reading_source(is_settled or self.is_settled, self._notices)

    @property
    def meaning(self) -> Meaning:
        """What the source's images of floats are known to hold."""
        return "classes" if self.stated and self._proven == "unknown" else self._proven

    def keep_meaning(self, proven: Meaning) -> None:
        """Remember what a frame has proven, because a later one may be empty or ambiguous."""
        if proven != "unknown":
            self._proven = proven

    def find_coding(self, images: Sequence[np.ndarray], is_named: bool = False) -> tuple[int, str] | None:
        """Return the factor of the class in instances with Cityscapes' classes, and a description."""
        if coding := _find_cityscapes_coding(images, is_named):
            self._coding = coding
        elif self._coding and not all(_fits_coding(image, self._coding[0]) for image in images):
            return None
        return self._coding

    def find_classes(
        self, images: Sequence[np.ndarray], counts: LabelCounts, name: str = ""
    ) -> ClassGuess | None:
        """Return the classes of 8-bit images, or None if their table is not known."""
        kept = None if self.stated or counts.stated else self._classes
        if kept and all(_fits_classes(image, kept) for image in images):
            return kept
        guess = classes_of_counts(counts, name, self.stated)
        if guess.sure == "guess":
            return None
        if self.stated and not (guess.by_color or counts.stated):
            void = SourceClass(count_classes(self.stated), "void", (0, 0, 0), IGNORE_LABEL)
            guess = guess._replace(classes=(*guess.classes, void))
            check_table(counts.ids, self.stated, is_first=self._classes is None)
        self._classes = guess
        return guess

    def find_decoder(self, images: Sequence[np.ndarray]) -> Decode | None:
        """Return the decoder of images in memory, or None unless they label a scene as a dataset does."""
        if not (self.stated or self._classes) and all(map(has_background, images)):
            return None
        if coding := self.find_coding(images):
            return lambda values: _coded(values, coding[0], _thing_names(CITYSCAPES_CLASSES))
        if not all(map(_has_8_bits, images)):
            return None
        guess = self.find_classes(images, count_arrays(list(map(_to_samples, images))))
        return None if guess is None else lambda values: self._decode_classes(values, guess)

    def _decode_classes(self, values: np.ndarray, guess: ClassGuess) -> Instances:
        ids, is_foreign = _look_up(values, guess)
        if self.stated and is_foreign.any():
            foreign = [spell_value(value) for value in np.unique(values[is_foreign]).tolist()]
            raise ValueError(
                f"holds values that {option('label_table', self.stated)} lacks ({join_some(foreign, 5)}): "
                "name the segmenter's table"
            )
        return decode_classes(guess.classes, ids)


def _look_up(values: np.ndarray, guess: ClassGuess) -> tuple[np.ndarray, np.ndarray]:
    """Return the class ids of an image, and the mask of the pixels whose values the table lacks."""
    ids = look_up_ids(_class_codes(values, guess), guess.table, guess.by_color)
    return ids, ~np.isin(ids, [entry.id for entry in guess.classes])


def _labels_only_objects(values: np.ndarray) -> bool:
    """Return whether 0 also fills the top of an image, so that it cannot be the road."""
    return has_background(values) and bool(np.mean(values[0] == 0) >= MIN_BACKGROUND_FRAC)


def _fits_classes(values: np.ndarray, guess: ClassGuess) -> bool:
    return not _labels_only_objects(values) and bool(_look_up(values, guess)[1].mean() <= MAX_FOREIGN_FRAC)


def _fits_coding(values: np.ndarray, per_class: int) -> bool:
    if values.max() < per_class and _CITYSCAPES_ROAD not in values:
        return False
    classes = np.where(values < per_class, values, values // per_class)
    return not _labels_only_objects(values) and bool(classes.max() < len(CITYSCAPES_CLASSES))


def spell_value(value: int) -> str:
    """Format a value from `to_values` as a number or as a color."""
    return str(tuple((value - COLOR).to_bytes(3))) if COLOR <= value < 2 * COLOR else str(value)


def find_bitmask_reader(pixels: Sequence[np.ndarray]) -> Reader | None:
    """Return the reader of BDD100K's bitmasks, or None if the images from `read_pixels` are not bitmasks."""
    if not all(image.shape[2:] == (4,) for image in pixels) or not _is_bdd_bitmask(pixels):
        return None
    is_panoptic_file = max(image[..., 0].max() for image in pixels) > len(_BDD_INSTANCES)
    names = _thing_names(BDD100K_PANOPTIC_CLASSES) if is_panoptic_file else dict(enumerate(_BDD_INSTANCES, 1))
    return lambda file: _coded(_bdd_codes(file), 1 << 16, names), "BDD100K's bitmasks"


def find_public_reader(
    files: Sequence[Path], images: Sequence[np.ndarray], table: KnownTable
) -> Reader | None:
    """Return the reader of a public dataset's instances or classes, or None if no dataset matches.

    Args:
        files: A sample of lossless label files.
        images: Their values, from `to_values`.
        table: What is known about their label table.
    """
    values = np.unique(np.concatenate([np.unique(image) for image in images]))
    if coding := table.find_coding(images, files[0].stem.endswith("_instanceIds")):
        per_class, description = coding
        names = _thing_names(CITYSCAPES_CLASSES)
        return lambda file: _coded(_read_values(file), per_class, names), description
    is_mots = np.isin(values, (0, MOTS_IGNORE)) | np.isin(values // 1000, list(MOTS_CLASSES))
    # A tracker's ids may lie in the same range, but MOTS counts the objects of each class from 0.
    if is_mots.all() and (values[values > 0] % 1000 < MAX_FIRST_MOTS_TRACK).any():
        return lambda file: _coded(_read_values(file), 1000, MOTS_CLASSES, are_tracks=True), "MOTS instances"
    if not _has_8_bits(values):
        return None
    # A PNG file holds more than its values: a palette, and the list of classes if semraft wrote it.
    are_png = all(map(png.read_header, files))
    counts = count_labels(files) if are_png else count_arrays(list(map(_to_samples, images)))
    is_named_viper = (
        table.stated == "viper-ids" or "inst" in files[0].parts + absolute_path(files[0]).parts[-3:]
    )
    if values.max() >= COLOR and is_named_viper and is_panoptic(counts.colors):
        return _read_viper_instances, "VIPER's instances"
    guess = table.find_classes(images, counts, files[0].name)
    if guess is None:
        return None
    return lambda file: _read_classes(file, guess), f"classes ({guess.found})"


def decode_classes(classes: Sequence[SourceClass], ids: np.ndarray, shift: int = 0) -> Instances:
    """Return the regions of people and vehicles in an image whose ids exceed the classes' by `shift`."""
    names = {number + shift: name for number, name in _thing_names(classes).items()}
    parts, part_values = split_into_parts(np.where(np.isin(ids, list(names)), ids.astype(np.int32) + 1, 0))
    return as_regions(Instances(parts, tuple(names[value - 1] for value in part_values.tolist())))


def _read_values(file: Path) -> np.ndarray:
    return to_values(read_pixels(file, "stated ids"), "none")[0]


def _read_classes(file: Path, guess: ClassGuess) -> Instances:
    if png.read_header(file):
        ids = read_source_ids(file, guess.table)
    else:
        ids = require_known_ids(file, _class_codes(_read_values(file), guess), guess.table, guess.by_color)
    return decode_classes(guess.classes, ids)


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


def _thing_names(classes: Sequence[SourceClass]) -> dict[int, str]:
    return {entry.id: entry.name or str(entry.id) for entry in classes if entry.common in THINGS}


def _coded(values: np.ndarray, per_class: int, names: dict[int, str], are_tracks: bool = False) -> Instances:
    """Extract the named classes from an image of class ids, or of `per_class` * class + instance."""
    classes = np.where(values < per_class, values, values // per_class)
    ids, codes = number_values(np.where(np.isin(classes, list(names)), values, 0))
    named = tuple(names[value // per_class or value] for value in codes.tolist())
    return Instances(ids, named, None, codes.astype(np.int64) if are_tracks else None, codes < per_class)


def _is_bdd_bitmask(images: Sequence[np.ndarray]) -> bool:
    """Return whether red holds a class, green four flags, and blue and alpha the number of an instance."""
    if all(image.dtype.kind == "f" and image.max() <= 1 for image in images):  # Colors, divided by 255.
        return False
    red, green, _, _ = np.max([image.max(axis=(0, 1)) for image in images], axis=0)
    has_numbers = any((image[..., 3] % 255).any() for image in images)
    return bool(0 < red <= 40 and green < 16 and has_numbers)


def _bdd_codes(file: Path) -> np.ndarray:
    red, _, blue, alpha = np.moveaxis(read_pixels(file).astype(np.int32), 2, 0)
    return np.asarray(np.where(red > 0, red << 16 | blue << 8 | alpha, 0))
