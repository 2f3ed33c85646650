"""The rows of YOLO's text files: a class, a box, polygon or pose, and optionally a score and a track id.

Nothing in a row says which of these it holds, so a sample of all files decides.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from semraft.notices import option
from semraft.objects.box_rows import NUMBER, parse_score, parse_whole
from semraft.objects.detections import NO_BOX, RELATIVE, Detection, box_around, make_box

MIN_AGREEMENT = 0.75
"""The fraction of the rows that must look like poses, and of a pose's points that must lie near its box."""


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
        is_tracked = is_tracked and (values[-1] > 1 or len(values) % 2 == self.tracked_parity)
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
    alike = [np.array(row) for row in rows if abs(len(row) - usual) <= 1]
    if stated == "yolo-pose" or (stated != "yolo-polygons" and usual >= 10):
        # Ties go to three values, except for COCO's 17 points without a visibility.
        votes = {n: sum(_is_pose(row, n) for row in alike) for n in ((2, 3) if 38 <= usual <= 40 else (3, 2))}
        best = max(votes, key=votes.__getitem__)
        keypoint_values = best if stated == "yolo-pose" or votes[best] >= MIN_AGREEMENT * len(rows) else 0
    rows = [row for row in (_without_keypoints(row, keypoint_values) for row in rows) if len(row) > 4]
    tracked = [row for row in rows if row[-1] > 1 and row[-1].is_integer()]
    if not tracked and all(row[-1] in (0, 1) and not _may_end_in_a_corner(row, stated) for row in rows):
        tracked = rows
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


def _is_pose(row: np.ndarray, keypoint_values: int) -> bool:
    """Return whether a row is a box with points in it, and not a polygon that begins with two corners."""
    center, size, count = row[:2], row[2:4], (len(row) - 4 - (row[-1] > 2)) // keypoint_values
    points = row[4 : 4 + max(count, 0) * keypoint_values].reshape(-1, keypoint_values)
    points = points[points[:, :2].any(axis=1) & (points[:, 2:] > 0).all(axis=1), :2]
    points = points[(is_near := (abs(points - center) <= 0.75 * size).all(axis=1))]
    if len(points) < 3 or is_near.mean() < MIN_AGREEMENT:
        return False
    middle, extent = (points.min(axis=0) + points.max(axis=0)) / 2, np.ptp(points, axis=0)
    return bool(
        (abs(center - middle) < 0.3 * extent).all() or (abs(size - middle) > 1.5 * extent.max()).any()
    )
