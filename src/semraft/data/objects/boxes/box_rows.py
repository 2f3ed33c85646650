"""The rows of tables with a header, and of MOT, MOTS and KITTI."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from statistics import median

from semraft.data.labels.label_sizes import MIN_LABEL_WIDTH
from semraft.data.objects.boxes.box_columns import COORDINATES, DETAILS, NUMBER
from semraft.data.objects.boxes.run_lengths import run_length_detection
from semraft.data.objects.detections import MAX_COORDINATE, Box, Detection, make_box
from semraft.data.objects.doubts import doubt
from semraft.sample import DamagedFile
from semraft.system.notices import option

MIN_PERCENT = 10
"""Most classes of traffic have a number below this, unlike scores in percent."""
USUAL_PERCENT = 50
"""Most scores in percent reach this."""
_MOT_COLUMNS = "frame", "track", "left", "top", "width", "height", "score", "name"
_MOT_CLASSES = (
    "pedestrian, person on vehicle, car, bicycle, motorbike, non-motorized vehicle, static person, "
    "distractor, occluder, occluder on ground, occluder full, reflection, crowd"
)
MOT_TRUTHS = {"MOT ground truth": [], "MOTChallenge's ground truth": _MOT_CLASSES.split(", ")}
"""The kinds of MOT files that have a flag in place of the score, and their classes from 1."""


@contextmanager
def located(place: str, kinds: tuple[type[Exception], ...] = (ValueError,)) -> Iterator[None]:
    """Add a place to an error of these kinds, and raise it as a ValueError in the user's terms."""
    try:
        yield
    except DamagedFile:
        raise
    except kinds as error:
        reason = "has too few values" if isinstance(error, IndexError) else str(error)
        reason = re.sub(r"could not convert string to float:(.{,60}).*", r"expected a number, got\1", reason)
        raise ValueError(f"{place}: {reason}") from error


def parse_whole(text: str, field_name: str, minimum: int) -> int:
    """Parse an integer that may be written as a float."""
    number = float(text)
    if not (minimum <= number < 2**53 and number.is_integer()):
        raise ValueError(f"the {field_name} is {text[:60]}: expected an integer of at least {minimum}")
    return int(number)


def parse_score(text: str) -> float | None:
    """Parse a score. An empty cell and -1 give None."""
    score = float(text or -1)
    if not abs(score) < 1e9:
        raise ValueError(f"the score is {text[:60]}: expected a number")
    return None if score == -1 else score


def parse_row(row: Sequence[str], at: dict[str, int]) -> tuple[int | None, Detection]:
    """Return the frame, if any, and the object of a row. The columns "x" and "y" are taken for the corner."""
    x, y, *ends = (float(row[at[key]]) for key in COORDINATES if key in at)
    others = [float(row[at[key]]) for key in ("image_width", "image_height") if key in at and row[at[key]]]
    if "center_x" in at:
        x, y = (2 * x - ends[0], 2 * y - ends[1]) if "right" in at else (x - ends[0] / 2, y - ends[1] / 2)
    box = make_box(x, y, *ends) if "right" in at else make_box(x, y, x + ends[0], y + ends[1])
    name, number, score, track = (row[at[key]] if key in at else "" for key in DETAILS)
    name, number = (re.sub(r"^-1(\.0*)?$|\.0+$", "", text) for text in (name or number, number))
    track_id = parse_whole(track or "-1", "track id", -1)
    detection = Detection(box, name, parse_score(score), track_id, number=number)
    if "image" in at and len(others) == 2 and _is_image_size(box, *others):
        detection = detection._replace(canvas=(int(others[1]), int(others[0])))
    return parse_whole(row[at["frame"]], "frame", 0) if "frame" in at else None, detection


def _is_image_size(box: Box, width: float, height: float) -> bool:
    """Return whether a size is larger than a box's own, apart from rounding, and holds the box's corner."""
    left, top, right, bottom = box
    is_larger = width + height > max(right - left + bottom - top + 4, MIN_LABEL_WIDTH)
    return is_larger and max(left, 1) < width < MAX_COORDINATE and max(top, 1) < height < MAX_COORDINATE


def has_box(row: Sequence[str], at: dict[str, int]) -> bool:
    """Return False for a row whose four coordinates are empty, which stands for a frame without objects."""
    return any(row[at[key]] for key in COORDINATES if key in at)


def with_point(cell: str) -> str:
    """Replace the decimal comma of a number. Other text stays as it is."""
    return cell.replace(",", ".") if "," in cell and NUMBER.fullmatch(cell) else cell


def parse_mots(row: Sequence[str]) -> tuple[int | None, Detection]:
    """Parse a frame, a track id, a class, and the size and run lengths of a mask."""
    name = {"1": "car", "2": "pedestrian", "10": "ignore"}.get(row[2], row[2])
    detection = run_length_detection(
        parse_whole(row[3], "height", 1), parse_whole(row[4], "width", 1), row[5]
    )
    detection = detection._replace(name=name, track=parse_whole(row[1], "track id", -1))
    return parse_whole(row[0], "frame", 0), detection


def mot_columns(rows: Sequence[Sequence[str]]) -> tuple[str, dict[str, int]]:
    """Return the kind and the columns of a MOT file, whose seventh column is a score, a flag or a class."""
    width = len(rows[0])
    at = {name: column for column, name in enumerate(_MOT_COLUMNS[:width])}
    if width > 7 and re.fullmatch(r"[\W\d]*\d\W*", cell := rows[0][7]) and not NUMBER.fullmatch(cell):
        raise ValueError(f"expected a number or the name of a class, got {cell[:60]!r}")
    rows = [row for row in rows if len(row) == width > 6 and all(map(NUMBER.fullmatch, (row[1], *row[6:8])))]
    seventh, eighth = ({float(row[column]) for row in rows if column < width} for column in (6, 7))
    has_classes = bool(eighth) and all(value >= 0 and value.is_integer() for value in eighth)
    if eighth and not has_classes:
        del at["name"]  # It is -1 there, or in MOT15 a position in the world.
    if width == 9 and has_classes and seventh <= {0, 1}:
        del at["score"]  # MOTChallenge clears the flag of everything but pedestrians.
        return list(MOT_TRUTHS)[0 in seventh and eighth <= set(range(1, 14))], at
    are_whole = all(value >= 0 and value.is_integer() for value in seventh)
    if are_whole and not has_classes and seventh - {1} and _are_classes(rows):
        at["name"] = at.pop("score")
        has_scores = bool(eighth) and all(0 <= value <= 1 for value in eighth)
        return "MOT with the class in column 7", at | ({"score": 7} if has_scores else {})
    return "MOT", at


def _are_classes(rows: Sequence[Sequence[str]]) -> bool:
    """Return whether the whole numbers in MOT's seventh column are classes, and not scores in percent."""
    values = [float(row[6]) for row in rows]
    if 0 in values or median(values) < MIN_PERCENT:
        return True
    by_track = {(float(row[1]), float(row[6])) for row in rows if float(row[1]) >= 0}
    if len(dict(by_track)) not in (0, len(rows)):  # A score varies along a track.
        return len(by_track) == len(dict(by_track)) and set(values) != {100}
    if median(values) < USUAL_PERCENT:
        doubt(
            "MOT's column 7 may be the class or the score",
            "add the header frame,id,bb_left,bb_top,bb_width,bb_height,class, or pass "
            f"{option('objects_format', 'mot')} for scores",
        )
    return False
