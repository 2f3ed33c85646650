"""The choice among columns that may have the same meaning.

A column whose values do not fit that meaning is ignored. Among the others, the more explicit title wins.
If neither titles nor values decide, the table is rejected.
"""

from collections.abc import Iterator, Sequence
from itertools import product

import numpy as np

from semraft.data.labels.synonyms import common_class
from semraft.data.objects.boxes.box_columns import (
    COORDINATES,
    MIXED,
    NUMBER,
    SIZES,
    STARTS,
    find_columns,
    find_family,
    find_points,
    rank_titles,
    without_points,
)
from semraft.data.objects.boxes.units import MAX_METERS
from semraft.ops.classes import THINGS
from semraft.storage.table_rows import keyword

ROUNDING_PX = 1.5
"""Two descriptions of one box differ by at most this much."""
_OWN_TITLES = {"name", "frame", "time_s", "source", "class"}
_COARSE_CLASSES = {"vehicle", "animal", "twowheeler", "largevehicle"}
type Cells = dict[str, list[str]]
"""The cells of some rows, by the titles of their columns."""


class Columns:
    """The columns of a table, which are chosen from a sample of its rows."""

    def __init__(self, cells: Cells) -> None:
        self.is_own = cells.keys() >= _OWN_TITLES
        """Whether this is semraft's table of objects, in which `name` is the frame's."""
        self._cells = cells
        self._rejected = set[tuple[str, str]]()
        self._doubts: list[str] = []
        self.notices: list[str] = []
        self.has_proven_corner = False
        """Whether other titles than `x` and `y` show where the boxes start."""
        self.of_box = self._choose_box()
        for name in ("frame", "track", "score"):
            self._choose_numbers(name)
        self._take("name", ["class"] if self.is_own else _find_classes(cells))
        for name in ("image_width", "image_height"):
            titles = list(rank_titles(name, cells))
            if titles and (titles[0] in self.of_box or not _may_describe_images(cells, titles[0])):
                self._rejected.update((name, title) for title in titles)
        if self._doubts:
            raise ValueError(
                f"the columns {', and '.join(self._doubts)} have one meaning, but other values: rename or "
                "remove the wrong ones"
            )

    def find(self, titles: tuple[str, ...], named: int | None) -> dict[str, int]:
        """Find the columns of a row. The column `named` holds the name of an image, whatever its title."""
        other_titles = ["" if index == named else title for index, title in enumerate(titles)]
        # The objects of a JSON list may differ in their keys.
        columns = find_columns(other_titles, self._rejected) or find_columns(other_titles)
        if not columns:
            raise ValueError("expected COCO's `bbox`, or keys such as x_min, y_min, x_max and y_max")
        # Beside frame numbers, such a file may also be the crop of the object.
        return columns if named is None or "frame" in columns else columns | {"image": named}

    def _take(self, name: str, titles: Sequence[str]) -> None:
        """Use the first of some equally good titles, and record those whose cells differ."""
        if not titles:
            return
        taken, *rivals = titles
        self._rejected.update((name, title) for title in self._cells if title != taken)
        for rival in rivals:
            if _differ(self._cells[taken], self._cells[rival]):
                self._doubts.append(f"{taken!r} and {rival!r}")

    def _choose_numbers(self, name: str) -> None:
        filled = [title for title in rank_titles(name, self._cells) if any(self._cells[title])]
        fitting = [title for title in filled if _has_numbers(self._cells[title], are_whole=name != "score")]
        self._take(name, _most_explicit(name, fitting))
        if filled and not fitting and name != "frame":  # Rows without their frames would be merged.
            self._rejected.update((name, title) for title in filled)
            kind = "numbers" if name == "score" else "integers"
            self.notices.append(f"the column {filled[0]!r} is ignored: to use it, fill it with {kind}")

    def _choose_box(self) -> list[str]:
        """Use the first family of titles that gives boxes in pixels, and return its titles."""
        options = list(_list_boxes(self._cells, without_points(self._cells)))
        if not any(option.are_pixels for option in options):
            options = list(_list_boxes(self._cells, self._find_corners(bool(options)))) or options
        options.sort(key=lambda option: option.rank)
        if not options:
            return []
        best = options[0]
        self._rejected.update(set(product(COORDINATES, self._cells)) - best.titles.items())
        corners = (option.corner for option in options if "x" not in option.titles)
        self.has_proven_corner = any(_agree(corner, best.corner) for corner in corners)
        self.has_proven_corner |= any(_is_centroid(best, option) for option in options[1:])
        of_images = {option.titles[side] for option in options if option.is_like_image for side in SIZES[1]}
        unfit = set() if best.is_tiny or not best.has_vague_size else of_images - set(best.titles.values())
        others = (option for option in options[1:] if unfit.isdisjoint(option.titles.values()))
        if rival := next((option for option in others if _are_rivals(best, option)), None):
            for taken, other in zip(best.titles.values(), rival.titles.values(), strict=True):
                if taken != other:
                    self._doubts.append(f"{taken!r} and {other!r}")
        return list(best.titles.values())

    def _find_corners(self, has_other_box: bool) -> list[str]:
        """Return the titles of the numbered points if they are the two or four corners of a box.

        Raises:
            ValueError: The table has other points, and no box.
        """
        points = find_points(tuple(self._cells))
        cells = {number: (self._cells[x], self._cells[y]) for number, (x, y) in points.items()}
        filled = [number for number in points if any(cells[number][0])]
        is_closed = filled == [1, 2, 3, 4, 5] and cells[5] == cells[1]
        if is_closed or filled in ([1, 2], [1, 2, 3, 4]):
            return [*points[1], *points[2]]
        if filled and not has_other_box:
            first, last = points[min(filled)][0], points[max(filled)][1]
            raise ValueError(
                f"the columns {first!r} to {last!r} hold {len(filled)} points, which are not a box: add the "
                "columns xmin, ymin, xmax and ymax"
            )
        return []


class _Boxes:
    """The boxes that four columns (4, N) would give. `titles` has the title of each coordinate."""

    def __init__(self, titles: dict[str, str], values: np.ndarray) -> None:
        self.titles = titles
        self.family = find_family(titles.values())
        self.start, end = values[:2], values[2:]
        has_corners = "right" in titles
        has_center = "center_x" in titles
        self.size = (end - self.start) * (2 if has_center else 1) if has_corners else end
        self.corner = self.start - self.size / 2 if has_center else self.start
        self.center = self.corner + self.size / 2

        is_filled = np.isfinite(values).all(axis=0)
        start = self.start[:, is_filled]
        size = self.size[:, is_filled]
        lengths = [start + size] if has_corners else [start, *size]
        self.are_pixels = np.mean((size > 0).all(axis=0)) >= 0.5 and not any(map(_may_be_meters, lengths))
        self.has_vague_size = not has_corners and bool(rank_titles("width", titles.values())[titles["width"]])
        """Whether the size has titles that also suit the image, or the object in meters."""
        self.is_tiny = self.has_vague_size and size.max(axis=1).min() < MAX_METERS
        self.is_like_image = self.has_vague_size and (size > start).all() and (size == size[:, :1]).all()
        self.starts_in_meters = sum(map(_may_be_meters, start))
        within_family = self.starts_in_meters, self.is_like_image, self.is_tiny, self.has_vague_size
        self.rank = not self.are_pixels, np.sum(~is_filled), self.family, within_family, size.mean()


def _list_boxes(cells: Cells, candidates: Sequence[str]) -> Iterator[_Boxes]:
    """Yield each way to form a box from the columns with some titles."""
    known = {name: rank_titles(name, candidates) for name in COORDINATES}
    numbers = {title: _to_numbers(cells[title]) for name in COORDINATES for title in known[name]}
    for start, size in product(STARTS, SIZES):
        names = (*start, *size)
        for titles in product(*(known[name] for name in names)):
            values = np.array([numbers[title] for title in titles])
            if np.isfinite(values).all(axis=0).any():
                yield _Boxes(dict(zip(names, titles, strict=True)), values)


def _may_be_meters(values: np.ndarray) -> bool:
    return bool(values.max() < MAX_METERS and (values % 1).any())


def _agree(coordinates1: np.ndarray, coordinates2: np.ndarray) -> bool:
    return not (np.abs(coordinates1 - coordinates2) > ROUNDING_PX).any()


def _contains(boxes: _Boxes, points: np.ndarray) -> bool:
    offsets = points - boxes.corner
    return not ((offsets < -ROUNDING_PX) | (offsets > boxes.size + ROUNDING_PX)).any()


def _is_centroid(best: _Boxes, other: _Boxes) -> bool:
    """Return whether other columns hold a center inside each box, and not at the start of the box."""
    return "center_x" in other.titles and _contains(best, other.start) and not _agree(other.start, best.start)


def _is_other_point(best: _Boxes, other: _Boxes) -> bool:
    """Return whether other columns start at a keypoint, a centroid or a position in the world."""
    if other.starts_in_meters > best.starts_in_meters:
        return True
    if not _contains(best, other.start):
        may_be_keypoints = keyword(best.titles.get("left", "")) == "x1" and _contains(other, best.center)
        return "x" in other.titles and "x" not in best.titles and not may_be_keypoints
    if "center_x" in best.titles:  # Either point may be the box's, and the other one a centroid.
        return False
    has_own_end = set(list(other.titles.values())[2:]).isdisjoint(best.titles.values())
    return "center_x" in other.titles or not has_own_end or _contains(best, other.start + other.size)


def _are_rivals(best: _Boxes, other: _Boxes) -> bool:
    """Return whether other columns give other boxes, although neither titles nor values rule them out."""
    is_mixed = best.family < other.family == MIXED
    if not (_agree(other.start, best.corner) or _agree(other.start, best.center)):
        if _is_other_point(best, other):
            return False
        borrows_corner = other.family != best.family and other.titles.get("right") in best.titles.values()
        return bool(other.are_pixels) and not (is_mixed or borrows_corner)
    is_alike = other.family == best.family or "right" in best.titles
    is_less_explicit = is_alike and other.has_vague_size > best.has_vague_size
    is_image_size = other.has_vague_size and not (other.size < best.center).any()
    is_plausible = other.are_pixels and not (is_mixed or is_less_explicit or is_image_size or other.is_tiny)
    return bool(is_plausible or best.is_tiny or best.is_like_image) and not _agree(other.size, best.size)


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


def _correspond(column1: Sequence[str], column2: Sequence[str]) -> bool:
    return len(set(zip(column1, column2, strict=True))) == len(set(column1)) == len(set(column2))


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


def _differ(column1: list[str], column2: list[str]) -> bool:
    return column1 != column2 and not np.allclose(_to_numbers(column1), _to_numbers(column2))
