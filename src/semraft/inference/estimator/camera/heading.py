"""The heading of a camera's mounting: the direction in which it moves when the vehicle drives straight."""

from dataclasses import dataclass, field, replace

import cv2
import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.camera.odometry import mounted_heading, search_odometry
from semraft.inference.estimator.camera.rest import has_motionless_scenery
from semraft.inference.estimator.scene.correspondence.corners import GrayPair, Values
from semraft.inference.estimator.scene.correspondence.matching import Gray
from semraft.sample.geometry.matrix import Matrix

KEPT_BEARINGS = 96
"""The number of bearings that are kept. A bearing is a measurement of the heading from one pair."""
FIRST_BEARINGS = 24
"""Each pair measures a bearing until there are this many, or `KEPT_BEARINGS` if they disagree."""
SETTLED_STD = 0.03
"""The bearings disagree if the heading has a larger standard deviation, in radians."""
LOST_STD = 0.09
"""With a larger one, most bearings contradict the heading, so that it gives no speed."""
JUMP_RAD = 0.1
"""A heading that moves by more in one pair was wrong before."""
BEARING_EVERY_S = 0.5
"""The interval of the later bearings."""
BEARING_STD = 0.02
"""The error of a good measurement, in radians. Others are outliers, such as the direction of a truck."""
STREAK_PAIRS = 16
"""The number of pairs whose differences are averaged to show the lane."""
STREAK_GAIN = 12
"""The factor that spreads those differences over the gray levels."""
LONG_PX = 4.0
"""A measurement has a weight of 1 if its tracks are this long, and no track disagrees."""
MIN_AGREEING_FRAC = 0.5
"""If the motion explains a smaller fraction of the tracks, the lane's direction is added as a bearing."""
LANE_WEIGHT = 0.3
"""The weight of that bearing. The lane differs from the heading in a bend and when changing lanes."""
MIN_GRADIENT = 1.5
"""The gradient of a line's edge, in gray levels per pixel."""
MAX_EDGES = 600
"""The number of edges that vote for the lane's direction."""
MIN_VOTES = 8.0
"""The geometric mean of the votes from the left and from the right that a vanishing point needs."""
LINE_ANGLE = 0.05
"""The error of an edge's direction, in radians."""


@dataclass(frozen=True, slots=True)
class Heading:
    """The mode of the recent independent measurements of the heading."""

    direction: Values = field(default_factory=lambda: np.array([0, 0, 1.0]))
    std: float = 1.0
    """Its standard deviation in radians."""
    bearings: Float[np.ndarray, "_ 3"] = field(default_factory=lambda: np.zeros((0, 3)))
    """The measurements, each as a vector whose length is its weight and whose sign does not matter."""
    streaks: Gray | None = None
    """The mean difference of the last pairs' images."""
    age_s: float = 0.0
    """The time since the last attempt to measure."""

    @property
    def is_disputed(self) -> bool:
        """Whether the bearings disagree, as they do beside a large vehicle or in a bend."""
        return len(self.bearings) > 1 and self.std > SETTLED_STD

    @property
    def is_lost(self) -> bool:
        """Whether they disagree so much that the horizon, and with it the speed, is unknown."""
        return self.is_disputed and self.std > LOST_STD

    def overturns(self, earlier: Heading) -> bool:
        """Return whether this heading shows that an earlier one was wrong."""
        return len(earlier.bearings) > 0 and abs(self.direction @ earlier.direction) < np.cos(JUMP_RAD)

    def facing(self, direction: Values | None) -> Heading:
        """Return the heading with the sign of a direction of travel, which changes if a vehicle backs up."""
        is_reversed = direction is not None and direction @ self.direction < -0.5
        return replace(self, direction=-self.direction) if is_reversed else self


def observe_heading(before: Heading, pair: GrayPair, distance_m: float, is_creeping: bool) -> Heading:
    """Periodically measure the heading from the tracks, or from the lane if the tracks disagree.

    The lane shows in the mean difference of the frames, in which dashes join and reflections vanish.
    """
    streaks = cv2.convertScaleAbs(cv2.absdiff(*pair.grays), alpha=STREAK_GAIN)
    if before.streaks is not None:
        share = 1 / min(len(before.bearings) + 2, STREAK_PAIRS)
        streaks = cv2.addWeighted(before.streaks, 1 - share, streaks, share, 0)
    heading = replace(before, streaks=streaks, age_s=before.age_s + pair.step_s)
    wanted = KEPT_BEARINGS if before.is_disputed else FIRST_BEARINGS
    if len(before.bearings) >= wanted and heading.age_s < BEARING_EVERY_S:
        return heading
    odometry = search_odometry(pair, distance_m)
    agreeing = 0.0
    if odometry is not None and odometry.is_driving:
        agreeing = odometry.explained / len(pair.tracks.starts)
        length_px = np.median(np.linalg.norm(odometry.ends - odometry.starts, axis=1))
        weight = agreeing**2 * min(length_px / LONG_PX, 1) ** 0.5
        heading = add_bearing(heading, weight * mounted_heading(odometry, distance_m))
    if agreeing < MIN_AGREEING_FRAC and not is_creeping and (agreeing or not has_motionless_scenery(pair)):
        image_weight = 0.5 if agreeing == 0 else 0.0
        lines = cv2.addWeighted(streaks, 1, pair.grays[0], image_weight, 0)
        if (lane := find_lane_direction(lines, pair.intrinsics)) is not None:
            heading = add_bearing(heading, LANE_WEIGHT * lane)
    return replace(heading, age_s=0.0)


def add_bearing(before: Heading, bearing: Values) -> Heading:
    """Add a measurement and find the mode of all measurements. The direction keeps its sign if possible."""
    bearings = np.r_[before.bearings[1 - KEPT_BEARINGS :], bearing[None]]
    weights = np.linalg.norm(bearings, axis=1)
    units = bearings / weights[:, None]

    def support(directions: np.ndarray) -> np.ndarray:
        return np.asarray(weights * np.exp((np.abs(directions @ units.T) - 1) / BEARING_STD**2))

    direction = units[support(units).sum(axis=1).argmax()]
    for _ in range(3):
        direction = (support(direction) * np.sign(units @ direction)) @ units
        direction /= np.linalg.norm(direction)
    agreeing = support(direction).sum()
    if len(before.bearings) and direction @ before.direction < -0.5:
        direction = -direction
    std = BEARING_STD * weights.sum() / agreeing / (2 * agreeing) ** 0.5
    return replace(before, direction=direction, std=float(std), bearings=bearings)


def find_lane_direction(gray: Gray, intrinsics: Matrix) -> Values | None:
    """Find the vanishing point of the slanted edges on both sides, and return it as a unit ray."""
    height, width = gray.shape
    x, y = (cv2.Sobel(gray, cv2.CV_32F, order, 1 - order, ksize=5, scale=1 / 128) for order in (1, 0))
    # The structure tensor gives the direction of a line more exactly than one gradient does.
    xx, xy, yy = (cv2.blur(product, (5, 5))[::2, ::2] for product in (x * x, x * y, y * y))
    strength = np.hypot(xx - yy, 2 * xy)
    is_edge = (strength > np.maximum(MIN_GRADIENT**2, 0.8 * (xx + yy))) & (np.abs(xy) > 0.2 * strength)
    is_edge[: height // 6] = False
    rows, columns = np.nonzero(is_edge)
    some = np.s_[:: 1 + len(rows) // MAX_EDGES]
    rows, columns = rows[some], columns[some]
    normal = np.arctan2(2 * xy[rows, columns], (xx - yy)[rows, columns]) / 2
    places = np.mgrid[0.3 * width : 0.7 * width : 32j, 0.25 * height : 0.75 * height : 32j].reshape(2, -1, 1)
    right, down = (2 * columns - places[0]).astype(np.float32), (2 * rows - places[1]).astype(np.float32)
    residuals = (right * np.cos(normal) + down * np.sin(normal)) / (LINE_ANGLE * np.hypot(right, down) + 2)
    votes = np.maximum(1 - residuals**2, 0) * (down > 0.03 * height)
    scores = np.sqrt((votes * (right < 0)).sum(axis=1) * (votes * (right > 0)).sum(axis=1))
    # Lines that meet outside the searched window, such as reflections, have their most votes on its border.
    if scores.max() < MIN_VOTES or scores.max() > scores.reshape(32, 32)[1:-1, 1:-1].max():
        return None
    point = np.average(places[..., 0], axis=1, weights=np.maximum(scores - 0.8 * scores.max(), 0))
    ray = np.linalg.solve(intrinsics, (*point, 1))
    return np.asarray(ray / np.linalg.norm(ray))
