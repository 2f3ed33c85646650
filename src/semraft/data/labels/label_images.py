"""Detection of the encoding and the label table of label images of unknown origin.

A label image stores ids (grayscale, palette indices or one color channel) or colors. A public table is
reported only on strong evidence. Otherwise the ids or colors are listed for the user to name.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np

from semraft.config.data import IdTable
from semraft.data.files.channels import CHANNELS
from semraft.data.files.pictures import holds_ids
from semraft.data.labels.label_counts import ColorCounts, LabelCounts, count_labels
from semraft.data.labels.label_tables import (
    RECOGNIZABLE,
    IdCounts,
    allows_table,
    landmarks,
    matches_table,
    misplaced_classes,
    recognize_table,
)
from semraft.data.labels.public_classes import CAMVID_32_CLASSES, CAMVID_GROUPS
from semraft.data.labels.taxonomy import COMMON_CLASSES, LABEL_TABLES, TABLE_NAMES, stuff_ids
from semraft.ops.class_lists import COMMON_LIST
from semraft.ops.classes import Color
from semraft.sample import IGNORE_LABEL, DamagedFile, LabelTable, OwnTable, SourceClass

Sure = Literal["sure", "likely", "guess"]
NAME_THEM = "no list of names was found: write the names into classes.csv, or pass --label-table"
MIN_KNOWN_FRAC = 0.999
"""Minimum fraction of the pixels whose colors a matching table must have."""
MIN_COLORS, MIN_DISTINCTIVE_COLORS = 3, 2
"""Minimum number of non-black colors that must match a table, and of distinctive colors among them."""
MAX_CHANNEL_ID = 63
"""Largest class id, apart from 255, that the red channel of a panoptic image is expected to hold."""
_GENERIC_LEVELS = {0, 64, 128, 192, 255}
"""Channel values of generic palettes such as Pascal VOC's. Colors made of these values match by chance."""
MIN_CAMVID_COLORS = 5
"""CamVid has only generic colors, so more of them must match, among them those of the road."""


class ClassGuess(NamedTuple):
    """The classes of a set of label images, and the evidence for them."""

    classes: tuple[SourceClass, ...]
    by_color: bool
    found: str
    sure: Sure
    why: str
    unsure: tuple[int, ...] = ()
    """Ids of the classes whose names are unknown."""
    channel: str = ""
    """The color channel that holds the ids. It is empty for grayscale and palette images."""

    @property
    def table(self) -> OwnTable:
        """The label table that reads the images."""
        return OwnTable(self.found, self.classes, self.by_color, stuff_ids(self.classes), self.channel)


def identify_classes(
    paths: Sequence[Path], series: str = "", table: IdTable | None = None, channel: str = ""
) -> ClassGuess:
    """Find out how label images store their classes and which table they use.

    Args:
        paths: A sample of the label images. Unreadable files are skipped.
        series: The name of the files, which may name the table, as in `gtFine_labelIds`.
        table: The label table, if the user has stated it.
        channel: The color channel that holds the ids, if the user has stated it.
    """
    return classes_of_counts(count_labels(paths), series, table, channel)


def classes_of_counts(
    content: LabelCounts, series: str = "", table: IdTable | None = None, channel: str = ""
) -> ClassGuess:
    """Identify the classes of label images that have been counted, like `identify_classes`."""
    if channel:
        return _classes_in_channel(content.colors, channel, series, table)
    if not content.holds_ids:
        return _classes_of_colors(content.colors, series, table)
    if content.stated == COMMON_LIST:
        why = "the images have the palette that semraft writes"
        return ClassGuess(COMMON_CLASSES, False, TABLE_NAMES["common-ids"], "sure", why)
    if content.stated:
        rows = [SourceClass(number, *entry) for number, entry in enumerate(content.stated)]
        rows.append(SourceClass(IGNORE_LABEL, "ignored", (0, 0, 0), IGNORE_LABEL))
        return ClassGuess(tuple(rows), False, "a decoder's classes", "sure", "the images list their classes")
    if (palette := content.palette) is None:
        guess = _classes_of_colors(content.colors, series, table)
        return guess._replace(why=f"the palettes differ, so the images are read by color; {guess.why}")
    counts = content.ids
    by_id = _classes_of_ids(counts, series, table)
    ids_suffice = matches_table(counts, table) if table else by_id.sure != "guess"
    return by_id if ids_suffice else _classes_of_palette(counts, palette, table) or by_id


def needs_colors(paths: Sequence[Path]) -> bool:
    """Return whether label images must be read by color: they are RGB images, or their palettes differ."""
    return not all_hold_ids(paths) or count_labels(paths).palette is None


def is_panoptic(colors: Iterable[Color]) -> bool:
    """Return whether the colors look like class ids in the red channel and instance ids in the others."""
    colors = list(colors)
    reds = {red for red, _, _ in colors} - {0, 255}
    has_instances = any((green or blue) and not red == green == blue for red, green, blue in colors)
    return has_instances and len(reds) >= 2 and max(reds) <= MAX_CHANNEL_ID


def all_hold_ids(paths: Iterable[Path]) -> bool:
    """Return whether all readable files are grayscale or palette images."""
    for path in paths:
        with suppress(DamagedFile, OSError):
            if not holds_ids(path):
                return False
    return True


def _classes_of_ids(counts: IdCounts, series: str, table: IdTable | None) -> ClassGuess:
    if table:
        return ClassGuess(LABEL_TABLES[table], False, TABLE_NAMES[table], "sure", "the table was stated")
    if table := recognize_table(counts):
        *others, last = landmarks(counts, table)
        why = f"{', '.join(others)} and {last} are at their usual positions, and no other table matches"
        sure: Sure = "sure" if "sky" in others else "likely"
        return ClassGuess(LABEL_TABLES[table], False, TABLE_NAMES[table], sure, why)
    letters = "".join(filter(str.isalnum, series.lower()))
    for table in RECOGNIZABLE:
        is_named = table.replace("-", "") in letters
        if is_named and allows_table(counts, table) and "road" in landmarks(counts, table):
            why = "the file names mention the table, and the ids are consistent with it"
            return ClassGuess(LABEL_TABLES[table], False, TABLE_NAMES[table], "likely", why)
    if re.search(r"(train|val|test)annot\b", series) and matches_table(counts, "camvid"):
        why = "the folders are named as in CamVid, and its classes are at their usual positions"
        return ClassGuess(LABEL_TABLES["camvid"], False, TABLE_NAMES["camvid"], "likely", why)
    ids = np.flatnonzero(counts.whole).tolist()
    classes = tuple(SourceClass(number, f"class {number}", (0, 0, 0), IGNORE_LABEL) for number in ids)
    summary = f"{len(ids)} ids of no public table: {', '.join(map(str, ids))}"
    is_binary = len(ids) <= 2  # In a binary mask, 255 is the foreground.
    unsure = tuple(number for number in ids if is_binary or number != IGNORE_LABEL)
    return ClassGuess(classes, False, summary, "guess", NAME_THEM, unsure)


def _classes_in_channel(colors: ColorCounts, channel: str, series: str, table: IdTable | None) -> ClassGuess:
    counts = np.zeros((3, 256), np.int64)
    for color, pixels in colors.items():
        if (number := color[CHANNELS.index(channel)]) <= 255:
            counts[:, number] += pixels
    guess = _classes_of_ids(IdCounts(*counts), series, table)
    return guess._replace(found=f"{guess.found} (in the {channel} channel)", channel=channel)


def _classes_of_colors(colors: ColorCounts, series: str, table: IdTable | None) -> ClassGuess:
    if known := _match_colors(colors, table, needs_evidence=table is None):
        return known
    used = [name for place, name in enumerate(CHANNELS[:3]) if any(color[place] for color in colors)]
    if len(used) == 1:
        return _classes_in_channel(colors, used[0], series, table)
    if is_panoptic(colors) or all(red == green == blue for red, green, blue in colors):
        return _classes_in_channel(colors, "red", series, table)
    if table:  # Reading an image will report the colors that the table lacks.
        return _color_table(table, "the table was stated")
    classes = tuple(
        SourceClass(number, f"class {number}", color, IGNORE_LABEL) for number, color in enumerate(colors)
    )
    summary = f"{len(classes)} colors of no public table"
    return ClassGuess(classes, True, summary, "guess", NAME_THEM, tuple(range(len(classes))))


def _classes_of_palette(
    counts: IdCounts, palette: dict[int, Color], table: IdTable | None
) -> ClassGuess | None:
    """Identify the classes from the colors of a palette, or return None if they are inconclusive."""
    colors: ColorCounts = defaultdict(lambda: np.zeros(3, np.int64))
    for index, color in palette.items():
        colors[color] += np.stack(counts)[:, index]
    guess = _match_colors(colors, table, needs_evidence=True)
    if guess is None:
        return None
    common = {entry.color: entry.common for entry in guess.classes}
    shown = [
        SourceClass(index, "", color, common.get(color, IGNORE_LABEL)) for index, color in palette.items()
    ]
    if {"road", "sidewalk", "sky"} & set(misplaced_classes(counts, shown)):
        return None  # A public palette was used only to display custom ids.
    for name in (table,) if table else RECOGNIZABLE:
        if palette.items() <= {entry.id: entry.color for entry in LABEL_TABLES[name]}.items():
            why = "each palette index has the color that the table gives this id"
            return ClassGuess(LABEL_TABLES[name], False, TABLE_NAMES[name], "sure", why)
    return guess


def _match_colors(colors: ColorCounts, table: IdTable | None, needs_evidence: bool) -> ClassGuess | None:
    """Return the specified table, or else the first public table that contains nearly all the colors."""
    total = max(1, sum(int(pixels[0]) for pixels in colors.values()))
    candidates: Iterable[LabelTable] = (table,) if table else LABEL_TABLES
    for name in candidates:
        shared = colors.keys() & {entry.color for entry in LABEL_TABLES[name]}
        known_frac = sum(int(colors[color][0]) for color in shared) / total
        shared.discard((0, 0, 0))
        distinctive = [color for color in shared if not set(color) <= _GENERIC_LEVELS]
        is_evidence = len(shared) >= MIN_COLORS and len(distinctive) >= MIN_DISTINCTIVE_COLORS
        if known_frac >= MIN_KNOWN_FRAC and (is_evidence or not needs_evidence):
            return _color_table(
                name, f"{len(shared)} colors of the table cover {known_frac:.1%} of the pixels"
            )
    shared = colors.keys() & {entry.color for entry in CAMVID_32_CLASSES}
    known_frac = sum(int(colors[color][0]) for color in shared) / total
    is_evidence = len(shared) >= MIN_CAMVID_COLORS and CAMVID_GROUPS["road"]["Road"] in shared
    if table in (None, "camvid") and known_frac >= MIN_KNOWN_FRAC and (is_evidence or not needs_evidence):
        why = f"{len(shared)} colors of the table cover {known_frac:.1%} of the pixels"
        return ClassGuess(CAMVID_32_CLASSES, True, "the 32 colors of the original CamVid", "sure", why)
    return None


def _color_table(table: LabelTable, why: str) -> ClassGuess:
    first_of_color: dict[Color, SourceClass] = {}
    for entry in LABEL_TABLES[table]:
        first_of_color.setdefault(entry.color, entry)
    return ClassGuess(tuple(first_of_color.values()), True, f"{TABLE_NAMES[table]}, by color", "sure", why)
