"""The meaning of a table's columns. An explicit title decides first, and then the values."""

import re
from collections.abc import Container, Sequence
from itertools import product

import numpy as np

from semraft.inference.objects.checks import MAX_METERS
from semraft.inference.objects.labeling.class_names import common_class
from semraft.ops.classes import THINGS
from semraft.storage.table_rows import keyword

NUMBER = re.compile(r"[-+]?(\d+[.,]?\d*|[.,]\d+)([eE][-+]?\d+)?")
_TITLES = {
    "frame": "frame > frameid frameidx frameindex framenumber framenum frameno",
    "image": "filename file filepath image imagename imagefile imagepath imageid img imgname imgpath path "
    "framename",
    "video": "video videoid videoname clip sequence",
    "track": "trackid trackerid > id track objectid identity",
    "left": "bbleft bboxleft > left x1 xmin",
    "top": "bbtop bboxtop > top y1 ymin",
    "center_x": "xcenter centerx xcentre centrex > cx xc",
    "center_y": "ycenter centery ycentre centrey > cy yc",
    "x": "x",
    "y": "y",
    "width": "bbwidth bboxwidth > width w",
    "height": "bbheight bboxheight > height h",
    "image_width": "w width",
    "image_height": "h height",
    "right": "bboxright > right x2 xmax",
    "bottom": "bboxbottom > bottom y2 ymax",
    "score": "score conf confidence",
    "name": "classname > class > label category classid cls name type",
    "number": "classid cls class",
}
"""The titles that each column may have. Those before a `>` are more explicit than those after it."""
KNOWN_TITLES = frozenset(" ".join(_TITLES.values()).split())
_OWN_TITLES = {"name", "frame", "time_s", "source", "class"}
_CONTEXT = "image", "video", "image_width", "image_height", "number"
_STARTS = ("left", "top"), ("center_x", "center_y"), ("x", "y")
_SIZES = ("right", "bottom"), ("width", "height")
COORDINATES = [name for pair in (*_STARTS, *_SIZES) for name in pair]
DETAILS = "name", "number", "score", "track"
Cells = dict[str, list[str]]
"""The cells of some rows, by the titles of their columns."""


def _find_titles(name: str, titles: Sequence[str]) -> list[str]:
    """Return the most explicit of the titles that a column may have."""
    words = {title: keyword(title.strip("<>")) for title in titles}
    for known in _TITLES[name].split(">"):
        if found := [title for word in known.split() for title in titles if words[title] == word]:
            return found
    return []


def find_columns(titles: Sequence[str], rejected: Container[tuple[str, str]] = ()) -> dict[str, int]:
    """Return the index of each known column, or an empty dict if the titles lack the columns of a box."""
    at = {}
    for name in _TITLES:
        if found := _find_titles(name, [title for title in titles if (name, title) not in rejected]):
            at[name] = titles.index(found[0])
    starts, sizes = ([pair for pair in pairs if at.keys() >= set(pair)] for pairs in (_STARTS, _SIZES))
    sizes.sort(key=lambda pair: not keyword(titles[at[pair[0]]]).startswith("bb"))
    used = (*starts[0], *sizes[0], "frame", *_CONTEXT, *DETAILS) if starts and sizes else ()
    return {name: at[name] for name in used if name in at}


class Columns:
    """The choice among the titles with one meaning, which a sample of the rows decides."""

    def __init__(self, cells: Cells) -> None:
        self.is_own = cells.keys() >= _OWN_TITLES
        """Whether this is semraft's table of objects, in which `name` is the frame's."""
        rivals = {key: _find_titles(key, [*cells]) for key in find_columns([*cells]) if key not in _CONTEXT}
        if "name" in rivals and not self.is_own:
            rivals["name"] = _find_classes(cells) or rivals["name"]
        if len(rivals.get("width", ())) * len(rivals.get("height", ())) > 1:
            rivals["width"], rivals["height"] = _find_sizes(cells, rivals)
        self._rejected = set[tuple[str, str]]()
        doubts = []
        for name, titles in rivals.items():
            taken, *rest = [title for title in titles if any(cells[title])] or titles
            self._rejected.update((name, title) for title in cells if title != taken)
            doubts += [f"{taken!r} in place of {one!r}" for one in rest if _differ(cells[taken], cells[one])]
        finding = f"several columns have one meaning, and semraft uses {', '.join(doubts)}"
        self.warning = f"{finding}: rename the wrong ones" if doubts else ""

    def find(self, titles: tuple[str, ...], named: int | None) -> dict[str, int]:
        """Find the columns of a row. The column `named` holds the name of an image, whatever its title."""
        found = find_columns(["" if at == named else one for at, one in enumerate(titles)], self._rejected)
        if not found:
            raise ValueError("expected COCO's `bbox`, or keys such as x_min, y_min, x_max and y_max")
        # Beside frame numbers, such a file may also be the crop of the object.
        return found if named is None or "frame" in found else found | {"image": named}


def _to_numbers(cells: Sequence[str]) -> np.ndarray:
    return np.array([float(cell) if NUMBER.fullmatch(cell) else np.nan for cell in cells])


def _differ(one: list[str], other: list[str]) -> bool:
    return one != other and not np.allclose(_to_numbers(one), _to_numbers(other))


def _find_classes(cells: Cells) -> list[str]:
    """Return the columns that may hold the names of the classes."""
    worded = [title for title in cells if np.isnan(_to_numbers([*filter(None, cells[title])])).any()]
    titles = _find_titles("name", worded)
    if known := [title for title in titles if any(common_class(cell) in THINGS for cell in cells[title])]:
        return known
    if explicit := [title for title in titles if keyword(title) not in ("name", "type")]:
        return explicit
    for number in _find_titles("number", [*cells])[:1]:
        # The name of a class is the same wherever its number is. Ultralytics writes both and `confidence`.
        count = len(set(cells[number]))
        pairs = {title: set(zip(cells[number], cells[title], strict=True)) for title in titles}
        titles = [title for title in titles if len(pairs[title]) == len(set(cells[title])) == count]
        return titles if titles == ["name"] and "confidence" in cells else [*titles, number]
    return titles


def _find_sizes(cells: Cells, rivals: dict[str, list[str]]) -> tuple[list[str], list[str]]:
    """Return the widths and the heights that are neither meters nor the image's, with the smallest first."""
    start = next([rivals[x][0], rivals[y][0]] for x, y in _STARTS if x in rivals)
    sides = rivals["width"], rivals["height"]
    pairs = list(zip(*sides, strict=True) if len(sides[0]) == len(sides[1]) else product(*sides))
    corners, *sizes = np.nan_to_num(
        [[_to_numbers(cells[title]) for title in pair] for pair in (start, *pairs)]
    )
    in_pixels = [at for at, size in enumerate(sizes) if (size >= MAX_METERS).any(axis=1).all()]
    first, *others = sorted(in_pixels or range(len(pairs)), key=lambda at: sizes[at].sum())
    kept = [first, *(at for at in others if (sizes[at] < corners + sizes[first] / 2).any())]
    return [pairs[at][0] for at in kept], [pairs[at][1] for at in kept]
