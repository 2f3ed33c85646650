"""The titles that the columns of a table of boxes may have."""

import re
from collections.abc import Container, Iterable, Sequence
from functools import lru_cache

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
_CONTEXT = "image", "video", "image_width", "image_height", "number"
STARTS = ("left", "top"), ("center_x", "center_y"), ("x", "y")
SIZES = ("right", "bottom"), ("width", "height")
COORDINATES = [name for pair in (*STARTS, *SIZES) for name in pair]
DETAILS = "name", "number", "score", "track"
_SIZE = "(bb(ox)?width bb(ox)?height|width height|w h)"
_FAMILIES = (
    f"bb(ox)?left bb(ox)?top (bboxright bboxbottom|{_SIZE})",
    f"left top (right bottom|{_SIZE})",
    "x1 y1 x2 y2",
    "xmin ymin xmax ymax",
    f"(x1 y1|xmin ymin) {_SIZE}",
    rf"x?cent\w+ y?cent\w+ {_SIZE}",
    f"x y (right bottom|{_SIZE})",
    f"(cx cy|xc yc) {_SIZE}",
)
"""The titles that a program writes together for a box, in order of preference."""
MIXED = len(_FAMILIES)


def find_family(titles: Iterable[str]) -> int:
    """Return the rank of the family of a box's four titles, or `MIXED` if they belong to several."""
    words = " ".join(keyword(title.strip("<>")) for title in titles)
    return next((rank for rank, family in enumerate(_FAMILIES) if re.fullmatch(family, words)), MIXED)


def rank_titles(name: str, titles: Iterable[str]) -> dict[str, int]:
    """Return the titles that a column may have, in order of preference. The most explicit have the rank 0."""
    words = {title: keyword(title.strip("<>")) for title in titles}
    ranks: dict[str, int] = {}
    for rank, known in enumerate(_TITLES[name].split(">")):
        for word in known.split():
            ranks |= {title: rank for title in words if words[title] == word}
    return ranks


@lru_cache
def find_points(titles: tuple[str, ...]) -> dict[int, tuple[str, str]]:
    """Return the titles of x and y for each numbered point, unless there are only a box's corners 1 and 2."""
    axes: dict[str, dict[int, str]] = {"x": {}, "y": {}}
    for title in titles:
        numbered = re.fullmatch(r"([xy])(\d{1,9})", keyword(title.strip("<>")))
        if numbered and len(re.findall(r"\d+", title)) == 1:  # `x1_2` belongs to a second box.
            axes[numbered[1]].setdefault(int(numbered[2]), title)
    xs, ys = axes.values()
    points = {number: (xs[number], ys[number]) for number in sorted(xs.keys() & ys.keys())}
    return {} if points.keys() <= {1, 2} else points


def without_points(titles: Iterable[str]) -> list[str]:
    """Replace the titles of numbered points with empty ones."""
    titles = tuple(titles)
    of_points = {keyword(title) for point in find_points(titles).values() for title in point}
    return ["" if keyword(title) in of_points else title for title in titles]


def find_columns(titles: Sequence[str], rejected: Container[tuple[str, str]] = ()) -> dict[str, int]:
    """Return the index of each known column, or an empty dict if the titles lack the columns of a box.

    Numbered points count only if there is no other box, because they may be the corners of an oriented one.
    """
    return _match_columns(without_points(titles), rejected) or _match_columns(titles, rejected)


def _match_columns(titles: Sequence[str], rejected: Container[tuple[str, str]]) -> dict[str, int]:
    columns = {}
    for name in _TITLES:
        if ranks := rank_titles(name, [title for title in titles if (name, title) not in rejected]):
            columns[name] = titles.index(next(iter(ranks)))
    starts, sizes = ([pair for pair in pairs if columns.keys() >= set(pair)] for pairs in (STARTS, SIZES))
    used = (*starts[0], *sizes[0], "frame", *_CONTEXT, *DETAILS) if starts and sizes else ()
    return {name: columns[name] for name in used if name in columns}
