"""The rows of YOLO's text files: a class, a box, polygon or pose, and optionally a score and a track id.

Nothing in a row indicates which of these it holds, so a sample of all files decides.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from semraft.data.objects.boxes.box_columns import NUMBER
from semraft.data.objects.boxes.box_rows import parse_score, parse_whole
from semraft.data.objects.detections import NO_BOX, RELATIVE, Detection, box_around, make_box
from semraft.system.notices import option

MIN_AGREEMENT = 0.75
"""Rows are poses only if this fraction of their points lies in the box of their first four values."""


class YoloLayout(NamedTuple):
    """What the rows of a set of files hold."""

    keypoint_values: int = 0
    """The number of values of a keypoint, or 0 if the rows are no poses."""
    has_polygons: bool = False
    tracked_parity: int | None = None
    """The number of values modulo 2 in the rows that end in a track id, if there are any."""

    def parse(self, row: Sequence[str]) -> Detection:
        """Parse a row. One with too few points gives a detection without area."""
        number = str(parse_whole(row[0], "class", 0))
        values = _without_keypoints([float(cell) for cell in row[1:]], self.keypoint_values)
        is_tracked = len(values) > (0 if self.has_polygons else 4) and values[-1].is_integer()
        is_tracked = is_tracked and (values[-1] not in (0, 1) or len(values) % 2 == self.tracked_parity)
        track = parse_whole(str(values.pop()), "track id", -1) if is_tracked else -1
        score = parse_score(str(values.pop())) if len(values) % 2 else None
        if not all(-1 <= value <= 2 for value in values):
            raise ValueError(
                "YOLO's coordinates are fractions of the frame, from 0 to 1: divide them by its width and "
                f"height, or name another format with {option('objects_format')}"
            )
        if len(values) > 4:
            points = np.reshape(values, (-1, 2))
            return Detection(box_around(points), number, score, track, [points], RELATIVE)
        box = NO_BOX
        if len(values) == 4:
            x, y, width, height = values
            is_line = self.has_polygons and (
                x == width or y == height or np.hypot(x - width, y - height) < 0.02
            )
            box = box if is_line else make_box(x - width / 2, y - height / 2, x + width / 2, y + height / 2)
        return Detection(box, number, score, track, None, RELATIVE)


def infer_layout(cells: Sequence[Sequence[str]], stated: str) -> YoloLayout:
    """Infer the layout from a sample of rows, and from the format that the user has stated."""
    rows = [[float(cell) for cell in row[1:]] for row in cells if all(map(NUMBER.fullmatch, row))]
    lengths, keypoint_values = Counter(map(len, rows)), 0
    usual = max(lengths, key=lengths.__getitem__, default=0)
    least = 6 if stated == "yolo-pose" else 10  # Eight values are an oriented box.
    alike = [np.array(row) for row in rows if abs(len(row) - usual) <= 1 and len(row) >= least]
    if alike and stated != "yolo-polygons":
        # Ties go to three values, except for COCO's 17 points without a visibility.
        order = (2, 3) if 38 <= usual <= 40 else (3, 2)
        votes = {values: sum(_fraction_in_box(row, values) for row in alike) for values in order}
        best = max(votes, key=votes.__getitem__)
        are_crossed = 2 * sum(map(_crosses_itself, alike)) >= len(rows)
        fits = are_crossed and votes[best] >= MIN_AGREEMENT * len(rows)
        keypoint_values = best if fits or stated == "yolo-pose" else 0
        if are_crossed and not keypoint_values:
            raise ValueError(
                f"as polygons, the rows cross themselves: pass {option('objects_format', 'yolo-pose')} for "
                f"poses, or {option('objects_format', 'yolo-polygons')}"
            )
    rows = [row for row in (_without_keypoints(row, keypoint_values) for row in rows) if len(row) > 4]
    tracked = [row for row in rows if row[-1] > 1 and row[-1].is_integer()]
    if not tracked and all(row[-1] in (0, 1) and not _may_end_in_a_corner(row, stated) for row in rows):
        tracked = rows
    if usual == 6 and all(row[-1] % 1 and not _may_end_in_a_corner(row, stated) for row in rows):
        raise ValueError(
            f"the rows may be triangles or boxes: pass {option('objects_format', 'yolo-polygons')}, or "
            "remove the columns after the score"
        )
    parities = Counter(len(row) % 2 for row in tracked).most_common(1)
    has_polygons = sum(len(row) > 6 for row in rows) > len(cells) / 2
    return YoloLayout(keypoint_values, has_polygons, parities[0][0] if parities else None)


def _without_keypoints(values: list[float], keypoint_values: int) -> list[float]:
    """Return the box of a pose, followed by its score and track id."""
    if not keypoint_values or len(values) <= 6:
        return values
    tail = (len(values) - 4) % keypoint_values
    if keypoint_values == 2 and not tail and values[-1] >= 1 and values[-1].is_integer():
        tail = 2 * (values[-1] > 1 or values[1] + values[3] / 2 < 0.99)
    return values[:4] + values[len(values) - tail :]


def _may_end_in_a_corner(row: list[float], stated: str) -> bool:
    """Return whether a final 0 or 1 can be the y of a polygon that reaches the top or bottom of the frame."""
    if len(row) == 6:  # A box with a score lies within the frame, but the points of a triangle need not.
        return stated == "yolo-polygons" or any(abs(row[at] - 0.5) + row[at + 2] / 2 > 0.501 for at in (0, 1))
    return len(row) % 2 == 0 and min(abs(y - row[-1]) for y in row[1:-2:2]) < 0.2


def _fraction_in_box(row: np.ndarray, keypoint_values: int) -> float:
    """Return the fraction of a pose's visible points that lie in or near its box."""
    count = (len(row) - 4 - (row[-1] > 2)) // keypoint_values
    points = row[4 : 4 + count * keypoint_values].reshape(-1, keypoint_values)
    points = points[points[:, :2].any(axis=1) & (points[:, 2:] > 0).all(axis=1), :2]
    return float((abs(points - row[:2]) <= 0.75 * row[2:4]).all(axis=1).mean()) if len(points) else 1.0


def _crosses_itself(row: np.ndarray) -> bool:
    """Return whether two edges cross if a row is read as a polygon. The outline of a mask never does."""
    # The last two values may be a score and a track id.
    points = row[: min(len(row) - 2, 200) // 2 * 2].view(complex)
    edges = np.diff(points)[:, None]
    sides = (edges.conj() * (points - points[:-1, None])).imag
    separates = sides[:, :-1] * sides[:, 1:] < -1e-14
    return bool((separates & separates.T).any())
