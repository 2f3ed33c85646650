"""The reported state of a camera, from the tracks of its corners over the last half second.

The scenery is the group of tracks that spans the image most widely. A camera drives if the scenery spreads
from one point, and stands if a rotation explains it. Otherwise the state is unknown.

A fast drive leaves few tracks that last, and creeping shows in no single pair, so both lengths are tested.
"""

from dataclasses import dataclass, replace

import cv2
import numpy as np
from jaxtyping import Bool

from semraft.inference.estimator.camera.odometry import CLEAR_PX, UNKNOWN_STD, Prior, fit_odometry
from semraft.inference.estimator.camera.rest import fit_rotation, is_solid, measure_span
from semraft.inference.estimator.camera.speed import SLOW_M_S
from semraft.inference.estimator.camera.travel import CameraState
from semraft.inference.estimator.scene.correspondence.corners import GrayPair, Values, track_corners
from semraft.inference.estimator.scene.correspondence.matching import Gray
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.inference.estimator.scene.ego_motion.stationary import CLEAR_CORNER
from semraft.sample.geometry.types import CameraMotion

type Group = Bool[np.ndarray, " _"]

WINDOW_S = 0.48
"""Half a second, in whole steps of `TEST_EVERY_S` at all usual frame rates."""
TEST_EVERY_S = 0.16
MAX_HIDDEN_S = 4.0
"""For this long after a stop, whatever shows no drive is taken for traffic."""
MIN_CELLS = 6
MIN_SPAN_FRAC, WIDE_FRAC = 0.3, 0.5
"""The fractions of the image's width that any scenery spans, and that a wide one spans."""
SCENERY_ROWS = 0.15, 0.75
"""Outside these fractions of the height, a resting corner may belong to a hood or to text."""
REST_PX = 0.1, 0.3
"""A resting corner strays less from the rotation within one pair, and within half a second."""
WINDOW_PARALLAX_PX = 1.5
"""A scenery that spreads by less in half a second belongs to a vehicle that rocks or inches forward."""
MIN_FITTING_FRAC = 0.4
"""A drive explains this fraction of the moving tracks. Noise and crowds move in all directions."""
AXIAL_COSINE = 0.95
"""A camera looks along its path if its axis has a larger cosine with it."""
MIN_BACKWARD_CELLS, MIN_SIDEWAYS_CELLS = 18, 42
"""Traffic easily imitates a drive in these directions, so they need a larger scenery."""
MIN_SIDE_TRACKS = 3
"""A street passes on both sides of the path."""
MIN_REAR_SIDE_FRAC = 0.2
"""The fraction of the tracks on each side that a drive backward needs, unlike a truck that overtakes."""
FLAT_PX, FLAT_FRAC = 0.35, 0.05
"""The tracks of a flat picture miss its warp by less than this, plus this fraction of their parallax."""
POLE_HORIZON_FRAC = 0.35
"""A camera that looks down on traffic has its horizon above this fraction of the height."""


@dataclass(frozen=True, slots=True)
class Scenery:
    """The state that the tracks have shown, and the frames for the next tracks."""

    state: CameraState = "unknown"
    direction: Values | None = None
    """The direction of travel in the camera's axes, from the latest tracks that have shown a drive."""
    has_stopped: bool = False
    """Whether the camera has just stood, and has shown no drive since."""
    age_s: float = 0.0
    """The time since the tracks last showed the state."""
    frames: tuple[tuple[float, Gray], ...] = ()
    """Some frames of the last half second from the oldest on, each after its age in seconds."""


def observe_scenery(
    before: Scenery,
    pair: GrayPair,
    elapsed_s: float,
    camera: CameraMotion,
    speed_m_s: float,
    is_at_rest: bool,
) -> Scenery:
    """Add a pair whose motion is `camera` if it drives. The filter's speed is 0 unless it is known."""
    frames = tuple((age_s + elapsed_s, gray) for age_s, gray in before.frames or [(0.0, pair.grays[0])])
    old_frames = sum(round(age_s, 3) >= WINDOW_S for age_s, _ in frames)
    first = frames[max(old_frames - 1, 0)][1]
    is_due = round(frames[-1][0], 3) >= TEST_EVERY_S
    if is_due:
        frames = (*frames[old_frames:], (0.0, pair.grays[1]))
    scenery = replace(before, age_s=before.age_s + elapsed_s, frames=frames)
    is_fast = speed_m_s > SLOW_M_S
    if is_fast and before.state == "driving":  # No drive ends at a speed that the road still shows.
        return replace(scenery, age_s=0.0)
    # A new camera tests every pair, so that a drive gets its speed at once.
    if not is_due and (before.state != "unknown" or scenery.age_s > WINDOW_S):
        return scenery

    state, direction = decide_state(pair, camera)
    if state == "unknown" and is_due:
        grays = [first, pair.grays[1]]
        window = pair._replace(grays=grays, tracks=track_corners(grays[0], grays[1], pair.ignored))
        odometry = fit_odometry(window, Prior(-camera.translation, UNKNOWN_STD, 1.0, may_reverse=True))
        expects_stop = is_at_rest or before.has_stopped
        state, direction = decide_state(window, None if odometry is None else odometry.camera, expects_stop)
    if state == "driving":
        return Scenery(state, direction, frames=frames)
    if state == "standing" and old_frames and not is_fast:
        return Scenery(state, before.direction, frames=frames, has_stopped=True)
    # A drive counts while it lies within the window or has a speed, but a stop must last to the window's end.
    has_expired = (scenery.age_s > WINDOW_S and not speed_m_s) or (old_frames and before.state == "standing")
    has_stopped = before.has_stopped and scenery.age_s < MAX_HIDDEN_S
    return replace(scenery, state="unknown", has_stopped=has_stopped) if has_expired else scenery


def decide_state(
    pair: GrayPair, camera: CameraMotion | None, expects_stop: bool | None = None
) -> tuple[CameraState, Values | None]:
    """Return the state that some tracks show, and the direction of travel of a drive.

    Args:
        camera: The drive that fits the moving tracks best, in either direction along its axis.
        expects_stop: Whether the camera has braked or stood. It is None for one pair, which proves no stop.
    """
    starts = pair.tracks.starts
    size = pair.ignored.shape
    if len(starts) < MIN_CELLS:
        return "unknown", None
    rotation, residuals_px = fit_rotation(pair)
    columns, rows = starts.astype(int).T
    # Clouds, reflections and frozen compression blocks rest in a drive too, but their corners are faint.
    clarity = np.minimum(cv2.cornerMinEigenVal(pair.grays[0], 5)[rows, columns] / CLEAR_CORNER, 1)
    rests = (clarity == 1) & (residuals_px < REST_PX[expects_stop is not None])
    rests &= (rows > SCENERY_ROWS[0] * size[0]) & (rows < SCENERY_ROWS[1] * size[0])

    def is_scenery(group: Group, *rivals: Group) -> bool:
        cells, span_frac = measure_span(starts[group], size)
        rival_spans = (measure_span(starts[rival], size) for rival in rivals)
        # A few stray tracks may lie far apart.
        rival_fracs = [frac for count, frac in rival_spans if count >= max(MIN_CELLS - 1, cells / 4)]
        return cells >= MIN_CELLS and span_frac > max([MIN_SPAN_FRAC, *rival_fracs])

    passing: list[Group] = []
    if camera is not None:
        parallax_px = _measure_parallax(pair, camera)
        limit_px = CLEAR_PX if expects_stop is None else WINDOW_PARALLAX_PX
        moves = residuals_px > limit_px
        passing = [moves & (sign * parallax_px > limit_px) for sign in (1, -1)]
        for sign, group, opposite in zip((1, -1), passing, passing[::-1], strict=True):
            is_chance = clarity @ group <= MIN_FITTING_FRAC * (clarity @ (moves & ~opposite))
            if is_chance or 2 * group.sum() < rests.sum():
                continue
            direction = -sign * camera.rotation.T @ camera.translation
            is_widest = is_scenery(group, opposite, rests)
            cells, span_frac = measure_span(starts[group], size)
            # Hills and reflections may span more than a street, which unlike traffic reaches the horizon.
            if not is_widest and direction[2] > AXIAL_COSINE and span_frac > WIDE_FRAC:
                top, upper = np.quantile(rows[group], (0.1, 0.25))
                horizon = pair.intrinsics[1] @ direction / direction[2]
                is_street = top < horizon and cells > measure_span(starts[rests], size)[0]
                is_widest = is_scenery(group, opposite, rests & (rows > upper) & (not is_street))
            if is_widest and _passes_camera(pair, group, direction, sign * np.median(parallax_px[group])):
                return "driving", direction
    if expects_stop is None or not is_scenery(rests, *passing):
        return "unknown", None
    return "standing" if is_solid(pair, starts[rests], rotation, expects_stop) else "unknown", None


def _measure_parallax(pair: GrayPair, camera: CameraMotion) -> Values:
    """Return each track's motion along its epipolar line in pixels, or 0 if it leaves that line."""
    pixels, targets = (np.ascontiguousarray(points.T[..., None]) for points in pair.tracks[:2])
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    parallax, px_per_unit = model.parallax(targets)
    errors_px = np.linalg.norm(model.targets(parallax) - targets, axis=0)
    return np.where(np.abs(parallax * px_per_unit) > 4 * errors_px, parallax * px_per_unit, 0)[:, 0]


def _passes_camera(pair: GrayPair, group: Group, direction: Values, parallax_px: float) -> bool:
    """Tell a street from what else spreads from one point: a vehicle, a zoom, and traffic below a pole."""
    starts, ends, _ = pair.tracks.select(group)
    height, width = pair.ignored.shape
    flow = ends - starts
    cells, span_frac = measure_span(starts, (height, width))
    if abs(direction[2]) < AXIAL_COSINE:
        is_wide = cells >= MIN_SIDEWAYS_CELLS and span_frac > WIDE_FRAC
    else:
        offsets_px = starts[:, 0] - (pair.intrinsics @ direction)[0] / direction[2]
        needed = MIN_SIDE_TRACKS if direction[2] > 0 else MIN_REAR_SIDE_FRAC * len(starts)
        is_wide = min(np.sum(sign * offsets_px > 0.07 * width) for sign in (1, -1)) >= needed
        is_wide &= direction[2] > 0 or cells >= MIN_BACKWARD_CELLS

    # A shift, a zoom, a roll and a pan move a flat picture, whereas a street has depth.
    x, y = ((starts - (width / 2, height / 2)) / width).T
    terms = np.transpose([[x**0, 0 * x, x, -y, x * x], [0 * x, x**0, y, x, x * y]], (2, 0, 1))
    squares = fit_robustly(terms, flow, np.zeros(5), (100, 4, 2, 1, 0.5), RobustLoss.CAUCHY, 1e-6)[1]
    if not is_wide or np.median(squares) < (FLAT_PX + FLAT_FRAC * parallax_px) ** 2:
        return False

    # A fit can move the point of that traffic to the image's middle by a pitch, so this fit has no rotation.
    normals = flow[:, ::-1] * (1, -1) / (np.linalg.norm(flow, axis=1, keepdims=True) + 1e-6)
    distances_px = (normals * starts).sum(axis=1, keepdims=True)
    point, squares = fit_robustly(
        normals[:, None], distances_px, np.zeros(2), (1e3, 50, 20, 10), RobustLoss.CAUCHY, 1e-6
    )
    is_straight = np.median(squares / ((starts - point) ** 2).sum(axis=1)) < 0.1**2
    return not (is_straight and point[1] < min(POLE_HORIZON_FRAC * height, np.quantile(starts[:, 1], 0.1)))
