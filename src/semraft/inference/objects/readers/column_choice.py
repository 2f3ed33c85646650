"""The choice among columns that may have the same meaning.

A column whose values do not fit that meaning is ignored. Among the others, the more explicit title wins.
"""

import re
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import product
from typing import NamedTuple

import numpy as np

from semraft.inference.objects.checks import MAX_METERS
from semraft.inference.objects.labeling.class_names import common_class
from semraft.inference.objects.readers.box_columns import (
    COORDINATES,
    NUMBER,
    SIZES,
    STARTS,
    find_columns,
    rank_titles,
)
from semraft.ops.classes import THINGS
from semraft.storage.table_rows import keyword

ROUNDING_PX = 1.5
"""Two descriptions of one box differ by at most this much."""
_OWN_TITLES = {"name", "frame", "time_s", "source", "class"}
_COARSE_CLASSES = {"vehicle", "animal", "twowheeler", "largevehicle"}
_FAMILIES = "bb.*", "[xy][12]", "[xy]m(in|ax)", "[wh]", "c[xy]", "[xy]c", ".*"
"""The titles that a program writes together match the same of these patterns first."""
Cells = dict[str, list[str]]
"""The cells of some rows, by the titles of their columns."""


class Columns:
    """The columns of a table, which are chosen from a sample of its rows."""

    def __init__(self, cells: Cells) -> None:
        self.is_own = cells.keys() >= _OWN_TITLES
        """Whether this is semraft's table of objects, in which `name` is the frame's."""
        self._cells = cells
        self._rejected = set[tuple[str, str]]()
        self._doubts: list[str] = []
        self._notices: list[str] = []
        of_box = self._choose_box()
        for name in ("frame", "track", "score"):
            self._choose_numbers(name)
        self._take("name", ["class"] if self.is_own else _find_classes(cells))
        for name in ("image_width", "image_height"):
            titles = list(rank_titles(name, cells))
            if titles and (titles[0] in of_box or not _may_describe_images(cells, titles[0])):
                self._rejected.update((name, title) for title in titles)

    @property
    def warning(self) -> str:
        """The choices that the values do not prove, or an empty string."""
        if not self._doubts:
            return "; ".join(self._notices)
        finding = f"several columns have one meaning, and semraft uses {', '.join(self._doubts)}"
        return "; ".join([f"{finding}: rename the wrong ones", *self._notices])

    def find(self, titles: tuple[str, ...], named: int | None) -> dict[str, int]:
        """Find the columns of a row. The column `named` holds the name of an image, whatever its title."""
        others = ["" if at == named else title for at, title in enumerate(titles)]
        # The objects of a JSON list may differ in their keys.
        found = find_columns(others, self._rejected) or find_columns(others)
        if not found:
            raise ValueError("expected COCO's `bbox`, or keys such as x_min, y_min, x_max and y_max")
        # Beside frame numbers, such a file may also be the crop of the object.
        return found if named is None or "frame" in found else found | {"image": named}

    def _take(self, name: str, titles: Sequence[str]) -> None:
        """Use the first of some equally good titles, and record those whose cells differ."""
        if not titles:
            return
        taken, *rivals = titles
        self._rejected.update((name, title) for title in self._cells if title != taken)
        for rival in rivals:
            if _differ(self._cells[taken], self._cells[rival]):
                self._doubts.append(f"{taken!r} in place of {rival!r}")

    def _choose_numbers(self, name: str) -> None:
        filled = [title for title in rank_titles(name, self._cells) if any(self._cells[title])]
        fitting = [title for title in filled if _has_numbers(self._cells[title], are_whole=name != "score")]
        self._take(name, _most_explicit(name, fitting))
        if filled and not fitting and name != "frame":  # Rows without their frames would be merged.
            self._rejected.update((name, title) for title in filled)
            kind = "numbers" if name == "score" else "integers"
            self._notices.append(f"the column {filled[0]!r} is ignored: to use it, fill it with {kind}")

    def _choose_box(self) -> list[str]:
        """Use the four columns that fit a box best, and return their titles."""
        options = sorted(_list_boxes(self._cells), key=lambda option: option.rank)
        if not options:
            return []
        best = options[0]
        self._rejected.update(set(product(COORDINATES, self._cells)) - best.titles.items())
        if rival := next((option for option in options[1:] if _are_rivals(best, option)), None):
            for taken, other in zip(best.titles.values(), rival.titles.values(), strict=True):
                if taken != other:
                    self._doubts.append(f"{taken!r} in place of {other!r}")
        return list(best.titles.values())


class _SizeFit(IntEnum):
    """How well two columns fit the size of a box, from best to worst."""

    USUAL = 0
    TINY = 1
    LIKE_IMAGE = 2


class _Rank(NamedTuple):
    """The criteria for the columns of a box, from the most important one on. Lower values are better."""

    lacks_pixels: bool
    missing_rows: int
    mixed_families: int
    start: tuple[int, int]
    """The place of the first two columns in `STARTS`, and the rank of their titles."""
    starts_in_meters: int
    size_fit: _SizeFit
    lacks_corners: bool
    size_title: int
    mean_size: float


class _BoxColumns(NamedTuple):
    """Four columns that may hold the boxes."""

    titles: dict[str, str]
    boxes: np.ndarray
    """The left, top, width and height (4, N)."""
    rank: _Rank


def _list_boxes(cells: Cells) -> Iterator[_BoxColumns]:
    """Yield each way to form a box from the columns."""
    ranks = {name: rank_titles(name, cells) for name in COORDINATES}
    numbers = {title: _to_numbers(cells[title]) for name in COORDINATES for title in ranks[name]}
    for start, size in product(STARTS, SIZES):
        names = (*start, *size)
        for titles in product(*(ranks[name] for name in names)):
            values = np.array([numbers[title] for title in titles])
            boxes = _to_boxes(values, names)
            is_filled = np.isfinite(values).all(axis=0)
            if not is_filled.any():
                continue
            starts, sizes = values[:2, is_filled], boxes[2:, is_filled]
            has_corners = "right" in names
            size_title = ranks[size[0]][titles[2]]
            rank = _Rank(
                lacks_pixels=not _are_pixels(starts, sizes, has_corners),
                missing_rows=int(np.sum(~is_filled)),
                mixed_families=_count_mixed_families(titles, has_corners),
                start=(STARTS.index(start), ranks[start[0]][titles[0]]),
                starts_in_meters=sum(map(_may_be_meters, starts)),
                size_fit=_SizeFit.USUAL if has_corners or not size_title else _rate_size(starts, sizes),
                lacks_corners=not has_corners,
                size_title=size_title,
                mean_size=0 if has_corners else float(sizes.mean()),
            )
            yield _BoxColumns(dict(zip(names, titles, strict=True)), boxes, rank)


def _to_boxes(values: np.ndarray, names: Sequence[str]) -> np.ndarray:
    """Convert four columns (4, N) to the left, top, width and height."""
    starts, sizes = values[:2], values[2:]
    are_centers = "center_x" in names
    if "right" in names:
        sizes = (sizes - starts) * (2 if are_centers else 1)
    return np.vstack([starts - sizes / 2 if are_centers else starts, sizes])


def _are_pixels(starts: np.ndarray, sizes: np.ndarray, has_corners: bool) -> bool:
    """Return whether boxes have an area, and are given neither in meters nor in fractions of the frame."""
    if np.mean((sizes > 0).all(axis=0)) < 0.5:
        return False
    parts = [starts + sizes] if has_corners else [starts, *sizes]
    return not any(map(_may_be_meters, parts))


def _may_be_meters(values: np.ndarray) -> bool:
    return bool(values.max() < MAX_METERS and (values % 1).any())


def _rate_size(starts: np.ndarray, sizes: np.ndarray) -> _SizeFit:
    if (sizes > starts).all() and (sizes == sizes[:, :1]).all():
        return _SizeFit.LIKE_IMAGE
    return _SizeFit.TINY if sizes.max(axis=1).min() < MAX_METERS else _SizeFit.USUAL


def _count_mixed_families(titles: Sequence[str], has_corners: bool) -> int:
    """Count the pairs of a box's titles that belong together, but are spelled in different ways."""
    x, y, x_end, y_end = map(_family_of, titles)
    return (x != y) + (x_end != y_end) + (has_corners and x != x_end)


def _family_of(title: str) -> str:
    return next(family for family in _FAMILIES if re.fullmatch(family, keyword(title.strip("<>"))))


def _are_rivals(best: _BoxColumns, other: _BoxColumns) -> bool:
    """Return whether other columns give other boxes, although neither titles nor values rule them out."""
    if other.rank.start != best.rank.start or other.rank.mixed_families > best.rank.mixed_families:
        return False
    if not (np.abs(best.boxes - other.boxes) > ROUNDING_PX).any():
        return False
    if best.rank.size_fit != _SizeFit.USUAL:
        return True
    if other.rank.lacks_pixels or other.rank.size_fit == _SizeFit.TINY:
        return False
    if other.rank.lacks_corners != best.rank.lacks_corners:
        return other.rank.size_title < best.rank.size_title
    holds_centers = (other.boxes[2:] >= best.boxes[:2] + best.boxes[2:] / 2).all()
    is_image_size = other.rank.lacks_corners and holds_centers
    return other.rank.size_title <= best.rank.size_title and not is_image_size


def _may_describe_images(cells: Cells, title: str) -> bool:
    """Return whether a column holds numbers, and only one for each image."""
    if _has_words(cells[title]):
        return False
    keys = [cells[key] for name in ("frame", "image") for key in rank_titles(name, cells)]
    images = set(zip(*keys, strict=True))
    return not keys or len(set(zip(*keys, cells[title], strict=True))) == len(images)


def _find_classes(cells: Cells) -> list[str]:
    """Return the column that holds the classes, followed by those that may hold them as well."""
    ranks = rank_titles("name", [title for title in cells if any(cells[title])])
    worded = [title for title in ranks if _has_words(cells[title])]
    known = [title for title in worded if _find_things(cells[title])]
    if known:
        titles = _most_explicit("name", [title for title in known if not _is_coarser(title, known, cells)])
        titles.sort(key=lambda title: -len(_find_things(cells[title])))
        # A more explicit column may name classes that semraft does not know.
        return titles + [title for title in worded if title not in known and ranks[title] < ranks[titles[0]]]
    numbered = [title for title in ranks if title not in worded]
    titles = _most_explicit("name", worded)
    if not titles:
        return _most_explicit("name", numbered)
    explicit = [title for title in titles if keyword(title) not in ("name", "type")]
    if not numbered or ranks[titles[0]] < ranks[numbered[0]]:
        return explicit or titles
    # The name of a class is the same wherever its number is. Ultralytics writes both and `confidence`.
    titles = [title for title in titles if _correspond(cells[title], cells[numbered[0]])]
    if titles == ["name"] and "confidence" in cells:
        return titles
    return [title for title in explicit if title in titles] or [*titles, numbered[0], *explicit]


def _is_coarser(title: str, titles: Sequence[str], cells: Cells) -> bool:
    """Return whether a column has names such as `vehicle`, and another names more of the objects exactly."""
    if _COARSE_CLASSES.isdisjoint(map(keyword, cells[title])):
        return False
    return any(_count_exact_names(cells[other]) > _count_exact_names(cells[title]) for other in titles)


def _count_exact_names(names: Sequence[str]) -> int:
    return sum(common_class(name) in THINGS and keyword(name) not in _COARSE_CLASSES for name in names)


def _find_things(names: Sequence[str]) -> set[int]:
    """Return the common classes of the people and vehicles among some names."""
    return set(map(common_class, names)) & set(THINGS)


def _correspond(one: Sequence[str], other: Sequence[str]) -> bool:
    return len(set(zip(one, other, strict=True))) == len(set(one)) == len(set(other))


def _most_explicit(name: str, titles: Sequence[str]) -> list[str]:
    ranks = rank_titles(name, titles)
    return [title for title, rank in ranks.items() if rank == min(ranks.values())]


def _to_numbers(cells: Sequence[str]) -> np.ndarray:
    return np.array([float(cell) if NUMBER.fullmatch(cell) else np.nan for cell in cells])


def _has_words(cells: Sequence[str]) -> bool:
    return any(cell and not NUMBER.fullmatch(cell) for cell in cells)


def _has_numbers(cells: Sequence[str], are_whole: bool) -> bool:
    """Return whether at least half of the filled cells are numbers. A broken cell raises an error later."""
    numbers = _to_numbers([cell for cell in cells if cell])
    return bool(np.mean(numbers == np.rint(numbers) if are_whole else ~np.isnan(numbers)) >= 0.5)


def _differ(one: list[str], other: list[str]) -> bool:
    return one != other and not np.allclose(_to_numbers(one), _to_numbers(other))
