"""Detection of the parts that are fixed to the camera: the hood, the body, overlaid text and black bars.

While the vehicle drives, the street blurs in the mean image and the edges of these parts stay sharp. Their
interior is ambiguous, because paint reflects the moving street and asphalt has no texture. They are therefore
detected by their outlines.
"""

from dataclasses import replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.camera.exposure import (
    EDGE_NOISE,
    MIN_FRAMES,
    Exposure,
    add_agreement,
    expose,
    gradient,
    is_across,
    needed_persistence,
)
from semraft.inference.estimator.camera.hood import find_hood, shows_road
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.scene.correspondence.corners import GrayPair
from semraft.inference.estimator.scene.correspondence.matching import Gray, Map, Region, dilate
from semraft.inference.lens.rectification import Rectifier
from semraft.sample.geometry.types import CameraMotion
from semraft.sample.instances import connected_parts, number_parts

FIXED_EVERY = 8
"""The fixed parts are searched for in one of this many pairs."""
FIRST_SEARCHES = 3, 4, MIN_FRAMES
"""They are also searched for at these numbers of frames, and when the road is first known."""
KEPT_SEARCHES = 4
"""A fixed part is forgotten when this many searches in a row have missed both it and its outline."""
TRIAL_FRAMES = 16
"""Up to this number of frames, a part is forgotten at once if a lane mark shows that it is a reflection."""
FOUND_AGAIN_FRAC = 0.75
"""Until then, a search that finds this fraction of the earlier parts replaces their less exact outlines."""
WINDOW_PX = 21
"""The side of the window in which reflections are measured."""
DARK_LEVEL = 45
"""The largest mean gray level of a bar or a matte part."""
DARK_SPREAD = 4.0
"""The largest standard deviation of its gray level."""
DARK_GRADIENT = 1.5
"""The minimum gradient of such a part's outline. It excludes the glow of a town in the night sky."""
CLEAR_VIEW = 0.2
"""No fixed parts are detected within this angle of the heading, in radians, where there is little flow."""
TEXT_MARGIN_FRAC = 0.12
"""In this fraction of the rows at the top and the bottom, any text is taken as opaque."""
OPAQUE_LEVEL = 200
"""Elsewhere, text on the road that is darker than this is a watermark, which counts as a reflection."""
TEXT_GRADIENT = 8.0
"""Text has at least this gradient in two directions."""


class FixedParts(NamedTuple):
    """The occluders and reflections that were detected in the mean image."""

    fixed: Region
    """The opaque parts."""
    reflection: Map
    """The local mean of the squared gradient of reflections in the windshield, or 0 where there are none."""
    support: Map
    """A score that is 1 where the last search found a part, and fades with each search that does not."""


def learn_fixed_parts(
    before: Exposure | None, parts: FixedParts, pair: GrayPair, camera: CameraMotion, road: RoadMotion | None
) -> tuple[Exposure, FixedParts]:
    """Add a pair with ego-motion to the running means, and periodically search them for fixed parts."""
    exposure = expose(before or expose(None, pair.grays[0]), pair.grays[1])
    is_due = exposure.frames in FIRST_SEARCHES or exposure.frames % FIXED_EVERY == 0
    if road is not None:
        is_due = is_due or (exposure.frames > FIRST_SEARCHES[0] and not exposure.agreement.any())
        exposure = replace(exposure, agreement=add_agreement(exposure, pair.grays, road))
    if is_due:
        parts = find_fixed_parts(exposure, camera, parts, pair.rectifier)
    return exposure, parts


def find_fixed_parts(
    exposure: Exposure, camera: CameraMotion, before: FixedParts, rectifier: Rectifier | None = None
) -> FixedParts:
    """Find the opaque parts that are fixed to the camera, and the reflections."""
    x, y = gradient(exposure.gray)
    kept = x * x + y * y
    persistence = kept / (exposure.gradients + np.float32(EDGE_NOISE**2))
    needed = needed_persistence(exposure.frames)
    along = _direction_of_flow(camera, kept.shape)
    across = is_across(x, y, along)
    outlines = (persistence > needed) & (kept > DARK_GRADIENT**2) & (across | (np.abs(x) < 0.02 * np.abs(y)))
    is_ahead = np.hypot(*along) < CLEAR_VIEW * camera.intrinsics[0, 0]
    hood = np.zeros_like(is_ahead)
    if exposure.frames >= MIN_FRAMES or exposure.agreement.any():
        hood = find_hood(exposure, along, bool(is_ahead.any()), rectifier)
    fixed = hood
    reflection = np.zeros_like(kept)
    # In a few frames, the shadow under a bridge is as constant as a dark part.
    if exposure.frames >= MIN_FRAMES:
        fixed = hood | _find_dark_parts(exposure, outlines, is_ahead)
        is_clear = _may_hold_text(exposure.gray, camera) & ~is_ahead & ~dilate(fixed, 5)
        fixed |= _find_text(x, y, (persistence > 0.75) & is_clear)
        lasting = across & (persistence > 2 * needed) & ~dilate(fixed, 9)
        reflection = cv2.blur(kept * lasting, (WINDOW_PX, WINDOW_PX))
    # A hood's outline vanishes for a while if the paint mirrors something of the road's brightness.
    support = np.maximum(before.support - 1 / KEPT_SEARCHES, 0)
    if exposure.frames <= TRIAL_FRAMES and support.any():
        is_found_again = fixed[support > 0].mean() > FOUND_AGAIN_FRAC
        if is_found_again or shows_road(support > 0, exposure.agreement):
            support[:] = 0
    elif (missed := (before.support > 0) & ~fixed).any() and not shows_road(missed, exposure.agreement):
        support[_keep_outlined(missed, outlines)] = 1
    # The first search has seen too little of the road to recognize a reflection.
    if exposure.frames > FIRST_SEARCHES[0]:
        support[fixed] = 1
    return FixedParts(dilate(fixed | (support > 0), 3), reflection, support)


def outline_hood(grays: list[Gray], road: RoadMotion) -> Region:
    """Find what may be a hood in a single pair. Any faint edge that an encoder has copied persists too."""
    exposure = expose(expose(None, grays[0]), grays[1])
    exposure = replace(exposure, agreement=add_agreement(exposure, grays, road), frames=FIRST_SEARCHES[0])
    return find_hood(exposure, _direction_of_flow(road.camera, grays[0].shape), True, None)


def _direction_of_flow(camera: CameraMotion, size: tuple[int, ...]) -> tuple[Map, Map]:
    """Return the x and y of the static scene's flow at each pixel, up to a factor."""
    rows, columns = np.indices(size, np.float32)
    focus = (camera.intrinsics @ camera.translation).astype(np.float32)
    return focus[0] - focus[2] * columns, focus[1] - focus[2] * rows


def _find_dark_parts(exposure: Exposure, edges: Region, is_ahead: Region) -> Region:
    """Find the dark and constant regions at the image's border whose outline is a persistent edge.

    A region that reaches the pixels ahead is the night sky.
    """
    level = min(DARK_LEVEL, 0.4 * float(exposure.gray.mean()))  # At night, most of the image is dark.
    dark = (exposure.gray < level) & (exposure.squares - exposure.gray**2 < DARK_SPREAD**2)
    parts = number_parts(_keep_outlined(dilate(~dilate(~dark, 3), 3), edges, min_border_frac=0.3))
    return np.asarray((parts > 0) & ~np.isin(parts, parts[is_ahead]))


def _keep_outlined(region: Region, edges: Region, min_border_frac: float = 0.0) -> Region:
    """Keep the parts of a region whose long outline lies on edges, and that touch the border along enough."""
    count, parts = connected_parts(region)
    outline = region & dilate(~region, 3)
    length = np.bincount(parts[outline], minlength=count)
    sharp = np.bincount(parts[outline & dilate(edges, 5)], minlength=count)
    at_border = np.bincount(np.r_[parts[0], parts[-1], parts[:, 0], parts[:, -1]], minlength=count)
    return np.asarray(
        ((sharp > 0.75 * length) & (at_border >= min_border_frac * length) & (length > 30))[parts]
    )


def _may_hold_text(gray: Map, camera: CameraMotion) -> Region:
    """Exclude watermarks and the horizon, where distant buildings and traffic stay as sharp as text."""
    rows = np.arange(len(gray))[:, None]
    focus = camera.focus_of_expansion
    horizon = focus[1] if focus is not None and 0 < focus[1] < len(gray) else camera.intrinsics[1, 2]
    dip = (rows - horizon) / camera.intrinsics[1, 1]
    is_margin = np.abs(rows / len(gray) - 0.5) > 0.5 - TEXT_MARGIN_FRAC
    is_opaque = dilate(gray > OPAQUE_LEVEL, 9)
    return np.asarray(is_margin | (dip < -CLEAR_VIEW) | ((dip > CLEAR_VIEW) & is_opaque))


def _find_text(x: Map, y: Map, persistent: Region) -> Region:
    """Find rows of persistent strokes of high contrast."""
    xx, xy, yy = (cv2.blur(product * persistent, (9, 5)) for product in (x * x, x * y, y * y))
    weaker = (xx + yy) / 2 - np.hypot((xx - yy) / 2, xy)
    strokes = persistent & (x * x + y * y > TEXT_GRADIENT**2) & dilate(weaker > TEXT_GRADIENT**2, 7, 11)
    lines = ~dilate(~dilate(strokes, 5, 21), 5, 21)  # This covers digits that change, too.
    _, parts, boxes, _ = cv2.connectedComponentsWithStats(lines.view(np.uint8))
    return np.asarray(lines & (boxes[:, cv2.CC_STAT_WIDTH] > 16)[parts.astype(int)])
