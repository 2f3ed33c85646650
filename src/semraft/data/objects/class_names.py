"""The reader of text files that name a class in each line, such as YOLO's `classes.txt`.

A title, a blank line or a leading number allows several readings. The numbers that the labels use decide.
"""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.data.labels.synonyms import is_known
from semraft.storage.table_rows import ListEntry, read_list

_RGB = r"(?P<color>\d+[\s,]+\d+[\s,]+\d+)"
_COLORED_LINES = (
    rf"(?P<name>.+?)\s*:\s*{_RGB}\s*(:.*)?",  # car:250,50,83::
    r"(?P<name>.+?):(?P<color>[^:]*):[^:]*:[^:]*",  # car:::
    rf"{_RGB}\s+(?P<name>.+)",  # 64 0 128 Car
)
_NUMBERED_LINE = re.compile(
    r"""(?P<outer>["']?)(?P<number>-?\d{1,9})(?P=outer)
    (?:(?P<mark>\s*[\t,;=|]|\s*:(?!\d+$)|[.)]\s|\s+-\s)\s*|\s+)
    (?P<quote>["']?)(?P<name>.+)(?P=quote)""",
    re.VERBOSE,
)
"""A line such as `2: car`. Without a mark, its number may also belong to the name, as in `50 km/h`."""
_LOOSE_NUMBER = re.compile(r"\W*(\d+)[\W_]+(.+)|(.+?)[\W_]+(\d+)\W*")
"""A number that is attached to a name in any other way, as in `2-car` or `car = 2`."""
_PLURALS = {"classes", "labels", "categories", "names"}
_TITLE_WORDS = {*_PLURALS, "class", "label", "category", "name", "list", "id", "index"}
"""The words that suit a title, but also the name of a class."""
_PLACEHOLDERS = ("n/a", "none", "bg", "???")
"""Names that detectors give to an unused class 0."""
_REMEDY = "write only a number, a colon and a name in each line, as in `0: person`"


class ClassName(NamedTuple):
    """A class of a list."""

    line: int
    number: int
    name: str
    color: str = ""
    is_numbered: bool = False
    """Whether the line states the number. Otherwise it follows from the line before."""


class _Reading(NamedTuple):
    classes: list[ClassName]
    is_likely: bool = True
    """An unlikely reading is chosen only if it names more of the used classes than the likely ones."""
    assumption: str = ""
    """How it differs from the other readings, for the user."""


def read_class_names(path: Path, used: Iterable[int] = (), counts_from_0: bool = False) -> list[ClassName]:
    """Read a list whose lines have a name, and optionally a number or a color.

    A numbered line keeps its number, and the other lines count on from it, or from 0.

    Args:
        used: The class numbers that the labels use. They are read only if the list has several readings.
        counts_from_0: Whether the labels count their classes from 0, as YOLO does. In masks, 0 may also be a
            background that is not listed.

    Raises:
        ValueError: If the file is not text, a number has two names, or the list is ambiguous.
    """
    lines = [entry for entry in read_list(path) if not entry.text.startswith("#label")]
    filled = [entry for entry in lines if entry.text]
    if not filled:
        return []
    if opened := [entry.line for entry in filled if re.fullmatch(r'"[^"]*', entry.text)]:
        raise ValueError(f"{path} line {opened[0]}: a quotation mark is not closed: {_REMEDY}")
    if any(_split_color(entry.text) for entry in filled):
        readings = [_Reading(_read_colored(filled))]
    else:
        readings = _read_uncolored(lines, counts_from_0)
    classes = readings[0].classes if len(readings) == 1 else _choose(path, readings, set(used), counts_from_0)
    if _have_loose_numbers(classes):
        raise ValueError(f"{path}: the numbers in the lines may be the numbers of the classes: {_REMEDY}")
    names: dict[int, str] = {}
    for entry in classes:
        if names.setdefault(entry.number, entry.name) != entry.name:
            raise ValueError(
                f"{path} line {entry.line}: the id {entry.number} already belongs to "
                f"{names[entry.number]!r}: delete one line"
            )
    return _without_further_columns(classes)


def _choose(path: Path, readings: Sequence[_Reading], used: set[int], counts_from_0: bool) -> list[ClassName]:
    """Return the reading that names most of the used classes, unless an equal one names them otherwise."""
    needed = used if counts_from_0 else used - {0}

    def rate(reading: _Reading) -> tuple[int, bool]:
        return len(needed.intersection(entry.number for entry in reading.classes)), reading.is_likely

    top = max(map(rate, readings))
    best, *rivals = (reading for reading in readings if rate(reading) == top)
    for rival in rivals:
        names, others = ({entry.number: entry.name for entry in side.classes} for side in (best, rival))
        for number in sorted(used or names):
            if names.get(number) != others.get(number):
                meanings = (repr(side[number]) if number in side else "unnamed" for side in (names, others))
                cause = rival.assumption or best.assumption
                raise ValueError(
                    f"{path}: class {number} is {' or '.join(meanings)}, depending on whether {cause}: "
                    f"{_REMEDY}"
                )
    return best.classes


def _split_color(text: str) -> dict[str, str]:
    """Return the name and the color of a line, or an empty dict if it has no color."""
    matches = (re.fullmatch(pattern, text) for pattern in _COLORED_LINES)
    return next((match.groupdict() for match in matches if match), {})


def _read_colored(lines: Sequence[ListEntry]) -> list[ClassName]:
    has_title = not (_split_color(lines[0].text) or is_known(lines[0].text))
    classes = []
    for number, (line, text) in enumerate(lines[has_title:]):
        parts = _split_color(text)
        classes.append(ClassName(line, number, parts.get("name", text), parts.get("color", "")))
    return classes


def _read_uncolored(lines: Sequence[ListEntry], counts_from_0: bool) -> list[_Reading]:
    """Return the readings in which the leading numbers are class numbers, or parts of the names, or both."""
    filled = [entry for entry in lines if entry.text]
    matches = {
        at: match for at, entry in enumerate(filled) if (match := _NUMBERED_LINE.fullmatch(entry.text))
    }
    if not matches:
        return _read_plain(lines, counts_from_0)
    numbers = [int(match["number"]) for match in matches.values()]
    names = [match["name"] for match in matches.values()]
    above = min(matches)
    is_complete = above + len(matches) == len(filled) and (above <= 1 or numbers[0] <= 1)
    are_distinct = len(set(names)) == len(set(numbers)) == len(matches)
    if any(match["mark"] for match in matches.values()) or (0 in numbers and (is_complete or are_distinct)):
        return _read_numbered(filled, matches, counts_from_0)
    is_counted = len(numbers) > 1 and numbers == list(range(1, len(numbers) + 1))
    if are_distinct and (all(map(is_known, names)) or (is_complete and is_counted)):
        return _read_numbered(filled, matches, counts_from_0)
    readings = _read_plain(lines, counts_from_0)
    if are_distinct and is_complete and 2 * len(matches) > len(filled):
        assumption = "the numbers belong to the names"
        readings = [reading._replace(assumption=assumption) for reading in readings]
        return _read_numbered(filled, matches, counts_from_0) + readings
    return readings


def _read_numbered(
    lines: Sequence[ListEntry], matches: dict[int, re.Match[str]], counts_from_0: bool
) -> list[_Reading]:
    """Return the readings of lines without blank ones. `matches` has the numbered lines by their indices."""
    has_marks = 2 * sum(bool(match["mark"]) for match in matches.values()) >= len(matches)
    above = min(matches)

    def read_from(start: int) -> list[ClassName]:
        classes: list[ClassName] = []
        for at, (line, text) in enumerate(lines[start:], start):
            if (match := matches.get(at)) and (match["mark"] or not has_marks):
                classes.append(ClassName(line, int(match["number"]), match["name"], is_numbered=True))
            else:
                classes.append(ClassName(line, classes[-1].number + 1 if classes else 0, text))
        return classes

    first = lines[0].text
    has_room = 0 < above <= int(matches[above]["number"])
    if has_room and is_known(first):
        return [_Reading(read_from(0))]
    is_title = _is_header(first) or not has_room
    classes = read_from(above)
    readings = [
        _Reading(classes, is_title or _may_be_title(first, [match["name"] for match in matches.values()]))
    ]
    if has_room:
        readings.insert(0, _Reading(read_from(0), not is_title, f"line {lines[0].line} is a title"))
    if [entry.number for entry in classes] == list(range(1, len(classes) + 1)):
        mark = (matches[above]["mark"] or "").strip()
        is_likely = mark in (".", ")") or (counts_from_0 and mark != ":")
        shifted = [entry._replace(number=entry.number - 1) for entry in classes]
        readings.append(_Reading(shifted, is_likely, "the numbers only count the lines"))
    return readings


def _read_plain(lines: Sequence[ListEntry], counts_from_0: bool) -> list[_Reading]:
    """Return the readings with and without a title and the blank lines."""
    first, *others = (entry for entry in lines if entry.text)
    names = [entry.text for entry in others]
    is_underlined = len(names) > 1 and not re.search(r"[^\W_]", names[0])
    below = [entry for entry in lines if entry.line >= others[is_underlined].line] if others else []
    is_set_off = len(lines) - len(others) == 2 and not lines[1].text
    is_count = first.text == str(len(names)) and not any(map(str.isdigit, names))
    if is_underlined or is_count:
        choices = [(below, True)]
    elif not names or is_known(first.text) or first.text.lower() in _PLACEHOLDERS:
        choices = [(list(lines), True)]
    else:
        may_be_title = _may_be_title(first.text, names)
        is_title = _is_header(first.text) or (is_set_off and _has_title_word(first.text))
        choices = [(list(lines), not is_title)] + [(below, True)] * (is_title or is_set_off or may_be_title)

    readings = []
    for chosen, is_likely in choices:
        filled = [entry for entry in chosen if entry.text]
        classes = [ClassName(line, number, text) for number, (line, text) in enumerate(filled)]
        readings.append(_Reading(classes, is_likely, f"line {first.line} is a title"))
        if blanks := [entry.line for entry in chosen if not entry.text]:
            # The tools around YOLO count a blank line as a class.
            classes = [ClassName(line, number, text) for number, (line, text) in enumerate(chosen) if text]
            readings.append(_Reading(classes, is_likely and counts_from_0, f"blank line {blanks[0]} counts"))
    return readings


def _words(text: str) -> list[str]:
    return re.findall(r"[^\W_]+", text.lower())


def _has_title_word(text: str) -> bool:
    return not _TITLE_WORDS.isdisjoint(_words(text))


def _is_header(text: str) -> bool:
    """Return whether a line cannot name a class, as `classes`, `id,name` and `Street:` cannot."""
    words = _words(text)
    is_generic = set(words) <= _TITLE_WORDS and (len(words) > 1 or not _PLURALS.isdisjoint(words))
    return is_generic or text.endswith(":")


def _may_be_title(text: str, names: Sequence[str]) -> bool:
    """Check whether a first line has the words of a title, or is written unlike the names below it."""
    has_word = _has_title_word(text) and not (all(map(_has_title_word, names)) or is_known(_words(text)[-1]))
    return has_word or bool(_styles(text) - set[str]().union(*map(_styles, names)))


def _styles(text: str) -> set[str]:
    styles = {
        "capital": text[0].isupper(),
        "count": text.isdigit(),
        "mark": not re.match(r"\w", text),
        "sentence": len(text.split()) > 3,
        "heading": text[0].isupper() and len(text.split()) > 1,
    }
    return {style for style, applies in styles.items() if applies}


def _have_loose_numbers(classes: Sequence[ClassName]) -> bool:
    """Return whether most names hold a number that may be meant as the class number, and differs from it."""
    plain = [entry for entry in classes if not (entry.is_numbered or _NUMBERED_LINE.fullmatch(entry.name))]
    matches = {entry.number: match for entry in plain if (match := _LOOSE_NUMBER.fullmatch(entry.name))}
    numbers = [int(match[1] or match[4]) for match in matches.values()]
    # Names such as `lane 1` and `lane 2` need their numbers.
    stems = {match[2] or match[3] for match in matches.values()}
    are_distinct = len(stems) == len(set(numbers)) == len(matches)
    return are_distinct and len(matches) > max(1, len(classes) / 2) and numbers != list(matches)


def _without_further_columns(classes: list[ClassName]) -> list[ClassName]:
    """Keep the first cell of lines that have synonyms or remarks, if it distinguishes the classes."""
    cells = [re.split(r"\s*[\t,;|]", entry.name) for entry in classes]
    is_table = 2 * sum(len(row) > 1 for row in cells) > len(classes)
    if not is_table or len({row[0] for row in cells} - {""}) < len(classes):
        return classes
    return [entry._replace(name=row[0].strip('"')) for entry, row in zip(classes, cells, strict=True)]
