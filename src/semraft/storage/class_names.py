"""The reader of text files that name a class in each line, such as YOLO's `classes.txt`."""

import re
from collections.abc import Iterable, Sequence
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from semraft.storage.table_rows import ListEntry, read_list
from semraft.system.notices import warn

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
_TITLE_WORDS = r"class(es)?|labels?|categor(y|ies)|names?"
_HEADER = re.compile(rf"[\W_]*(({_TITLE_WORDS})[\W_]*){{1,2}}", re.IGNORECASE)
_TITLE = re.compile(rf"(?<![a-z])({_TITLE_WORDS}|list|id)(?![a-z])|:$", re.IGNORECASE)


class ClassName(NamedTuple):
    """A class of a list."""

    line: int
    number: int
    name: str
    color: str = ""
    is_numbered: bool = False
    """Whether the line states the number. Otherwise it follows from the line before."""


def read_class_names(path: Path, used: Iterable[str] | None = None) -> list[ClassName]:
    """Read a list whose lines have a name, and optionally a number or a color.

    A numbered line keeps its number, and the other lines count on from it, or from 0. If the list can be
    read in another way, a warning reports which name the class 0 has got.

    Args:
        used: The class numbers that the labels use, as text. They are read only to decide whether a blank
            line or a header is a class. By default, both are skipped.

    Raises:
        ValueError: If the file is not text, or a number has two names.
    """
    lines = [entry for entry in read_list(path) if not entry.text.startswith("#label")]
    filled = [entry for entry in lines if entry.text]
    if any(_split_color(entry.text) for entry in filled):
        classes, ambiguities = _read_colored(filled)
    elif _has_numbers(filled):
        classes, ambiguities = _read_numbered(filled)
    else:
        classes, ambiguities = _read_plain(lines, used)
    names: dict[int, str] = {}
    for entry in classes:
        if names.setdefault(entry.number, entry.name) != entry.name:
            raise ValueError(
                f"{path} line {entry.line}: the id {entry.number} already belongs to "
                f"{names[entry.number]!r}: delete one line"
            )
    if names and (ambiguities := ambiguities + _find_table_cells(classes)):
        first = min(names)
        reading = f"is {names[0]!r}" if 0 in names else f"has no name, and class {first} is {names[first]!r}"
        warn(
            f"{path}: {', and '.join(ambiguities)}. Class 0 {reading}. To change or confirm that, write "
            "only a number, a colon and a name in each line, as in `0: person`"
        )
    return classes


def _split_color(text: str) -> dict[str, str]:
    """Return the name and the color of a line, or an empty dict if it has no color."""
    matches = (re.fullmatch(pattern, text) for pattern in _COLORED_LINES)
    return next((match.groupdict() for match in matches if match), {})


def _read_colored(lines: Sequence[ListEntry]) -> tuple[list[ClassName], list[str]]:
    """Read the classes of a list with colors. Also return what is ambiguous in it."""
    ambiguities = []
    if not _split_color(lines[0].text):
        ambiguities.append(f"line {lines[0].line} has no color and is skipped as a title")
        lines = lines[1:]
    classes = []
    for number, (line, text) in enumerate(lines):
        parts = _split_color(text)
        classes.append(ClassName(line, number, parts.get("name", text), parts.get("color", "")))
    return classes, ambiguities


def _has_numbers(lines: Sequence[ListEntry]) -> bool:
    """Decide whether the numbers at the start of some lines are class numbers, or parts of the names."""
    matches = {at: match for at, entry in enumerate(lines) if (match := _NUMBERED_LINE.fullmatch(entry.text))}
    numbers = [int(match["number"]) for match in matches.values()]
    if any(match["mark"] for match in matches.values()) or 0 in numbers or numbers == list(matches):
        return bool(matches)
    has_one_name = len(matches) > 1 and len({match["name"] for match in matches.values()}) == 1
    return 2 * len(matches) > len(lines) and len(set(numbers)) == len(numbers) and not has_one_name


def _read_numbered(lines: Sequence[ListEntry]) -> tuple[list[ClassName], list[str]]:
    """Read the classes of a list with numbers. Also return what is ambiguous in it."""
    matches = {entry.line: match for entry in lines if (match := _NUMBERED_LINE.fullmatch(entry.text))}
    has_marks = 2 * sum(bool(match["mark"]) for match in matches.values()) >= len(matches)
    above = list(takewhile(lambda entry: entry.line not in matches, lines))
    ambiguities = []
    if len(above) == 1 and _TITLE.search(above[0].text):
        lines = lines[1:]
    elif above and int(matches[min(matches)]["number"]) < len(above):
        ambiguities.append(f"the lines above line {min(matches)} are skipped as a title")
        lines = lines[len(above) :]
    elif above and _may_be_title(above[0].text, [match["name"] for match in matches.values()]):
        ambiguities.append(f"line {above[0].line} may be a title, but counts as a class")

    classes: list[ClassName] = []
    for line, text in lines:
        following = classes[-1].number + 1 if classes else 0
        if (match := matches.get(line)) and (match["mark"] or not has_marks):
            classes.append(ClassName(line, int(match["number"]), match["name"], is_numbered=True))
        else:
            classes.append(ClassName(line, following, text))

    numbers = [entry.number for entry in classes]
    unnumbered = [entry for entry in classes if not entry.is_numbered]
    if unnumbered and (unnumbered[0].line in matches or numbers != list(range(len(classes)))):
        ambiguities.append(f"line {unnumbered[0].line} has no number and gets {unnumbered[0].number}")
    elif 0 not in numbers and (not has_marks or numbers == list(range(1, len(classes) + 1))):
        ambiguities.append(
            "the numbers do not start at 0, so they may count the lines or belong to the names"
        )
    return classes, ambiguities


def _read_plain(lines: Sequence[ListEntry], used: Iterable[str] | None) -> tuple[list[ClassName], list[str]]:
    """Read the classes of a list without numbers. Also return what is ambiguous in it."""
    filled = [entry for entry in lines if entry.text]
    if not filled:
        return [], []
    first, *others = filled
    is_header = bool(others and _HEADER.fullmatch(first.text))
    has_blanks = len(filled) < len(lines)
    numbers = set(used) if used is not None and (is_header or has_blanks) else set()
    ambiguities = []

    # Without its first line, the list would have no name for the last number.
    if is_header and not {"0", str(len(lines) - 1)} <= numbers:
        ambiguities.append(f"{first.text!r} in line {first.line} is skipped as a header")
        lines = [entry for entry in lines if entry != first]
    elif _HEADER.fullmatch(first.text) or _may_be_title(first.text, [entry.text for entry in others]):
        ambiguities.append(f"line {first.line} may be a title, but counts as a class")

    if blanks := {str(number): entry.line for number, entry in enumerate(lines) if not entry.text}:
        # A blank line may stand for an unused number, unless a label has that number.
        are_skipped = used is None or bool(numbers & blanks.keys())
        reading = "is skipped" if are_skipped else "counts as a class"
        ambiguities.append(f"line {min(blanks.values())} is blank and {reading}")
        lines = [entry for entry in lines if entry.text or not are_skipped]

    classes = [ClassName(line, number, text) for number, (line, text) in enumerate(lines)]
    return classes, ambiguities + _find_loose_numbers([entry for entry in classes if entry.name])


def _may_be_title(text: str, names: Sequence[str]) -> bool:
    """Check whether a first line has the words of a title, or is written unlike the names below it."""
    if not names:
        return False
    has_words = bool(_TITLE.search(text)) and not all(map(_TITLE.search, names))
    is_underlined = not re.search(r"[^\W_]", names[0])
    return has_words or is_underlined or bool(_styles(text) - set[str]().union(*map(_styles, names)))


def _styles(text: str) -> set[str]:
    styles = {
        "capital": text[0].isupper(),
        "count": text.isdigit(),
        "mark": not re.match(r"\w", text),
        "sentence": len(text.split()) > 3,
    }
    return {style for style, applies in styles.items() if applies}


def _find_loose_numbers(classes: Sequence[ClassName]) -> list[str]:
    """Return an ambiguity if most names hold a number that is not their class number."""
    matches = {entry.number: match for entry in classes if (match := _LOOSE_NUMBER.fullmatch(entry.name))}
    differ = any(int(match[1] or match[4]) != number for number, match in matches.items())
    # Names such as `lane 1` and `lane 2` need their numbers.
    stems = {match[3] or number for number, match in matches.items()}
    if differ and len(stems) == len(matches) > max(1, len(classes) / 2):
        return ["the numbers in the lines count as parts of the names"]
    return []


def _find_table_cells(classes: Sequence[ClassName]) -> list[str]:
    """Return an ambiguity if the lines seem to be rows of a table, or parts of a cell."""
    if opened := [entry.line for entry in classes if re.fullmatch(r'"[^"]*', entry.name)]:
        return [f"line {opened[0]} does not close its quotation mark, but the next line is another class"]
    rows = sum(bool(re.search(r"[\t,;|]", entry.name)) for entry in classes)
    return ["there seems to be a second column"] if 2 * rows > len(classes) else []
