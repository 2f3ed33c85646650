"""The rows of `classes.csv`, from the names that a tool lists and the values that the masks hold."""

import re
from collections.abc import Iterable
from itertools import count

import numpy as np

from semraft.data.files.channels import CHANNELS
from semraft.data.labels.class_table import IDS
from semraft.data.labels.label_counts import LabelCounts
from semraft.data.labels.label_images import ClassGuess
from semraft.data.labels.public_classes import CAMVID_32_CLASSES
from semraft.data.labels.synonyms import common_class
from semraft.data.objects.name_lists import ListedClass, NameList
from semraft.ops.class_lists import BLACK, MAX_NAMED, require_capacity
from semraft.ops.classes import Color
from semraft.sample import IGNORE_LABEL, SourceClass
from semraft.storage.table_rows import keyword
from semraft.system.notices import join_some

BACKGROUND = "background"
MAX_STRAY_PIXELS = 100
"""An unlisted color with at most this many pixels in all masks is a flaw of the drawing, and is ignored."""
_UNLABELED = ("unlabeled", "unlabelled")
_VOID = ("void", "ignore", "ignored", *_UNLABELED)
_VOID_VALUES = (IGNORE_LABEL, (224, 224, 192))
"""The id of void pixels, and its color in the palette of Pascal VOC."""
_OF_CAMVID = {keyword(entry.name): entry.common for entry in CAMVID_32_CLASSES}
type Value = int | Color
"""What a mask stores for a class."""


def common_of(name: str) -> int | None:
    """Return the common class of a name, 255 if it means void, or None if it is unknown."""
    if keyword(name) in _VOID:
        return IGNORE_LABEL
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name)
    known = (common_class(text) for text in (name, spaced, spaced.removesuffix("s")))
    return next((common for common in known if common != IGNORE_LABEL), _OF_CAMVID.get(keyword(name)))


def number_classes(names: Iterable[str], source: str, why: str) -> tuple[ClassGuess, dict[str, int]]:
    """Number the classes of labels that semraft converts, and also return the id of each name.

    The background gets the id 0, and all names for void pixels get 255.
    """
    names = list(dict.fromkeys(names))
    background = next((name for name in names if keyword(name) == BACKGROUND), BACKGROUND)
    others = [name for name in names if keyword(name) not in (BACKGROUND, *_VOID)]
    require_capacity(1 + len(others), source)
    ids = {name: IGNORE_LABEL if keyword(name) in _VOID else 0 for name in names}
    ids |= {name: number for number, name in enumerate([background, *others])}
    classes = [SourceClass(ids[name], name, BLACK, common_of(name)) for name in (background, *others)]
    if IGNORE_LABEL in ids.values():
        classes.append(SourceClass(IGNORE_LABEL, "void", BLACK, IGNORE_LABEL))
    return ClassGuess(tuple(classes), False, _list_names(classes), "sure", why), ids


def listed_classes(listed: NameList, content: LabelCounts, channel: str, source: str) -> ClassGuess | None:
    """Apply a list of names to masks, by their colors if these are listed, and else by their ids.

    Args:
        channel: The color channel that seems to hold the ids of RGB masks.
        source: The name of the list, for messages.

    Returns:
        The listed classes, or None if the masks hold colors and the list has none.

    Raises:
        ValueError: If the list has too many classes, or two of them share a color.
    """
    require_capacity(sum(keyword(entry.name) not in _VOID for entry in listed), source)
    shown = content.colors.keys() - {BLACK, *_VOID_VALUES}
    has_ids = content.holds_ids or bool(channel)
    if not content.holds_ids and not listed[0].color and shown <= {_voc_color(entry.id) for entry in listed}:
        listed = tuple(entry._replace(color=_voc_color(entry.id)) for entry in listed)
    colors = {entry.color for entry in listed if entry.color}
    if not colors and not has_ids:
        return None
    is_black = not content.holds_ids and not shown
    by_color = bool(colors) and (not has_ids or is_black or 2 * len(shown & colors) > len(shown))
    if by_color and content.holds_ids and content.palette == {}:  # Grayscale files are read by their values.
        listed = tuple(
            entry._replace(id=entry.color[0]) for entry in listed if entry.color and len({*entry.color}) == 1
        )
        by_color = False
    guess = ClassGuess((), by_color, "", "sure", f"named in {source}", channel="" if by_color else channel)
    pixels = count_values(guess, content)
    ids = [entry.id for entry in listed]
    if not by_color and pixels.keys() == {0, 255} and ids in ([0], [0, 1]):
        listed = (*listed[:-1], listed[-1]._replace(id=255))
        guess = guess._replace(sure="likely", why=f"{guess.why}; 255 is taken for {listed[-1].name!r}")
    elif not by_color and _may_start_at_one(listed, pixels):
        why = f"{guess.why}, whose first name is taken for id 0: if 0 is the background, correct classes.csv"
        guess = guess._replace(sure="guess", why=why)
    rows: dict[Value, SourceClass] = {}
    for entry in listed:
        value = entry.color if by_color and entry.color else entry.id
        if value in rows and rows[value].name != entry.name and value in pixels:
            raise ValueError(
                f"{source} gives {rows[value].name!r} and {entry.name!r} the same color {value}, so the "
                "masks do not distinguish them: change one color and export again, or delete one line"
            )
        rows.setdefault(value, _row(entry, content, pixels.get(value, 0) / max(1, sum(pixels.values()))))
    return guess._replace(classes=tuple(rows.values()), found=_list_names(rows.values()))


def count_values(guess: ClassGuess, content: LabelCounts) -> dict[Value, int]:
    """Count the pixels of each color or id, whichever the masks are read by."""
    if not guess.by_color and not guess.channel:
        whole = content.ids.whole
        return {number: int(whole[number]) for number in np.flatnonzero(whole).tolist()}
    pixels: dict[Value, int] = {}
    for color, counts in content.colors.items():
        value = color[CHANNELS.index(guess.channel)] if guess.channel else color
        pixels[value] = pixels.get(value, 0) + int(counts[0])
    return pixels


def unlisted_values(guess: ClassGuess, content: LabelCounts) -> dict[Value, int]:
    """Count the pixels of the colors or ids that have no class."""
    known = {entry.color if guess.by_color else entry.id for entry in guess.classes}
    return {value: pixels for value, pixels in count_values(guess, content).items() if value not in known}


def complete_classes(guess: ClassGuess, content: LabelCounts, source: str) -> ClassGuess:
    """Add a row for each color or id of the masks that has none, so that training does not stop at it.

    Raises:
        ValueError: If a table cannot hold all values.
    """
    missing = unlisted_values(guess, content)
    classes = list(guess.classes)
    values = count_values(guess, content)
    if len(classes) + len(missing) > len(IDS) or (not guess.by_color and not values.keys() <= set(IDS)):
        raise ValueError(
            f"{source} holds {len(values)} values up to {max(values)}, but at most {len(IDS) - 1} classes "
            f"with ids up to {IDS[-2]} are supported: merge classes, or export masks without smoothed edges"
        )
    taken = {entry.id for entry in classes}
    spare = (number for number in count() if number not in taken)
    added = []
    unnamed = []
    for value, pixels in missing.items():
        number, color = (value, BLACK) if isinstance(value, int) else (next(spare), value)
        if value in (0, BLACK):
            name = BACKGROUND
        elif value in _VOID_VALUES or (guess.by_color and pixels <= MAX_STRAY_PIXELS):
            name = "void"
        else:
            name = f"class {number}"
            unnamed.append(number)
        classes.append(SourceClass(number, name, color, common_of(name)))
        added.append(f"{value} as {name!r} ({pixels} pixels)")
    if not added:
        return guess
    return guess._replace(
        classes=tuple(sorted(classes)),
        sure="guess" if unnamed else guess.sure,
        why=f"{guess.why}; added the unlisted {join_some(added, 5)}",
        unsure=(*guess.unsure, *unnamed),
    )


def _voc_color(number: int) -> Color:
    """Return the color of an id in Pascal VOC's palette, which CVAT and Labelme use by default."""
    bits = f"{number:024b}"[::-1]  # The channels take the bits in turn, the lowest as their highest.
    red, green, blue = (int(bits[channel::3], 2) for channel in range(3))
    return red, green, blue


def _may_start_at_one(listed: NameList, pixels: dict[Value, int]) -> bool:
    is_plain = [entry.id for entry in listed] == list(range(len(listed)))
    has_zero = keyword(listed[0].name) in (BACKGROUND, *_VOID)
    return is_plain and not has_zero and max(pixels.keys() - {255}, default=0) == len(listed)


def _row(entry: ListedClass, content: LabelCounts, fraction: float) -> SourceClass:
    # Some tools call the background unlabeled. If it were ignored, the decoder could never predict it.
    is_background = keyword(entry.name) in _UNLABELED and fraction > 0.25
    color = entry.color or (content.palette or {}).get(entry.id, BLACK)
    return SourceClass(entry.id, entry.name, color, None if is_background else common_of(entry.name))


def _list_names(classes: Iterable[SourceClass]) -> str:
    names = list(dict.fromkeys(repr(entry.name) for entry in classes if entry.common != IGNORE_LABEL))
    return f"the classes {join_some(names, MAX_NAMED)}"
