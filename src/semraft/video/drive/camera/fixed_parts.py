"""Detection of the parts that are fixed to the camera: the hood, the body, overlaid text and black bars.

While the vehicle drives, the street blurs in the mean image and the edges of these parts stay sharp. Their
interior is ambiguous, because paint reflects the moving street and asphalt has no texture. They are therefore
detected by their outlines.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.geometry.rectification import Rectifier
from semraft.geometry.types import CameraMotion, RoadMotion
from semraft.inference.scene.correspondence.corners import GrayPair
from semraft.inference.scene.correspondence.matching import (
    Gray,
    Map,
    Positions,
    Region,
    dilate,
    local_mean,
    sample,
)
from semraft.video.drive.camera.road import road_homography
from semraft.video.drive.drive_numba import trace_path

MEMORY_FRAMES = 75
"""The means cover about this many frames of driving."""
RECENT_FRAMES = 5
"""The number of frames in the short-term mean, which tracks reflections."""
EDGE_NOISE = 0.7
"""The gradient in gray levels per pixel below which an edge is too faint to count as persistent."""
MIN_PERSISTENCE = 0.25
"""On the outline of a fixed part, the mean image keeps this fraction of the squared gradient."""
CHANCE = 1.4
"""This number, divided by the number of frames, is added to that fraction."""
MIN_FRAMES = 10
"""The number of frames before text is searched for. It also applies to the hood if no road is known."""
FIXED_EVERY = 8
"""The fixed parts are searched for in one of this many pairs, and in the first pairs."""
KEPT_SEARCHES = 4
"""A fixed part is forgotten when this many searches in a row have missed it."""
HOOD_FRAC = 0.45
"""The hood lies within this fraction of the image's height."""
ROAD_AGREEMENT = 0.04
"""The minimum `Exposure.agreement` of pixels in which the road is clearly visible."""
SALIENCE = 2.0
"""The hood's outline must exceed the persistent edges above it by about this factor."""
MAX_TRANSMISSION = 0.3
"""An outline is a reflection's if this fraction of the road's agreement continues below it."""
MIN_MARK_FRAC = 0.08
"""A region of clear agreement that spans this fraction of the image's height is road, such as a lane mark."""
MARK_DEPTH_PX = 8
"""An outline is also a reflection's if such a region continues this far below it."""
WINDOW_PX = 21
"""The side of the window in which reflections are measured."""
MIN_REFLECTION = 0.1
"""Reflections count where their mean squared gradient is above this value."""
MIN_VEILED_DIP = 0.05
"""The minimum angle below the horizon at which reflections can obscure the road, in radians."""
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


@dataclass(frozen=True, slots=True)
class Exposure:
    """The running means over the frames in which the camera drove, like a photograph with a long exposure."""

    gray: Map
    recent: Map
    """The mean of the last few frames, which follows reflections as the light changes."""
    squares: Map
    gradients: Map
    """The mean squared length of the gradient."""
    agreement: Map
    """The mean product of the images' detail under the road's motion. It is positive where the road shows."""
    frames: int


def expose(before: Exposure | None, gray: Gray) -> Exposure:
    """Add a frame to the means."""
    image = gray.astype(np.float32)
    x, y = _gradient(image)
    if before is None:
        return Exposure(image, image, image * image, x * x + y * y, np.zeros_like(image), 1)
    frames = before.frames + 1
    pairs = ((before.gray, image), (before.squares, image * image), (before.gradients, x * x + y * y))
    mean, squares, gradients = (_blend(old, new, frames) for old, new in pairs)
    recent = _blend(before.recent, image, min(frames, RECENT_FRAMES))
    return Exposure(mean, recent, squares, gradients, before.agreement, frames)


def warp_exposure(exposure: Exposure, sources: Positions) -> Exposure:
    """Resample the means. That blurs the mean image, so the squares keep only their excess over it."""
    gray = sample(exposure.gray, sources)
    old_kept, new_kept = (np.square(_gradient(image)).sum(axis=0) for image in (exposure.gray, gray))
    return Exposure(
        gray=gray,
        recent=sample(exposure.recent, sources),
        squares=gray**2 + sample(exposure.squares - exposure.gray**2, sources),
        gradients=new_kept + sample(exposure.gradients - old_kept, sources),
        agreement=sample(exposure.agreement, sources),
        frames=exposure.frames,
    )


def add_agreement(exposure: Exposure, grays: list[Gray], road: RoadMotion) -> Map:
    """Update the mean agreement with the road's motion by a new pair."""
    changes = (gray - exposure.gray for gray in grays)
    near, far = (np.clip((local_mean(image, 3) - local_mean(image, 9)) / 4, -1, 1) for image in changes)
    homography = road_homography(road)
    # Compare in the image in which the road is nearer, and all of it is seen.
    if road.camera.translation[2] < 0:
        near, far = far, near
        homography = np.linalg.inv(homography)
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    product = near * cv2.warpPerspective(far, homography, near.shape[::-1], flags=flags)
    return _blend(exposure.agreement, product, exposure.frames - 1)


def _blend(mean: Map, new: Map, count: int) -> Map:
    share = 1 / min(count, MEMORY_FRAMES)
    return np.asarray(cv2.addWeighted(mean, 1 - share, new, share, 0))


def _gradient(image: Map) -> tuple[Map, Map]:
    return cv2.Sobel(image, cv2.CV_32F, 1, 0, scale=1 / 8), cv2.Sobel(image, cv2.CV_32F, 0, 1, scale=1 / 8)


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
    if road is not None:
        exposure = replace(exposure, agreement=add_agreement(exposure, pair.grays, road))
    if exposure.frames > 2 and (exposure.frames < 5 or exposure.frames % FIXED_EVERY == 0):
        parts = find_fixed_parts(exposure, camera, parts, pair.rectifier)
    return exposure, parts


def find_fixed_parts(
    exposure: Exposure, camera: CameraMotion, before: FixedParts, rectifier: Rectifier | None = None
) -> FixedParts:
    """Find the opaque parts that are fixed to the camera, and the reflections."""
    x, y = _gradient(exposure.gray)
    kept = x * x + y * y
    persistence = kept / (exposure.gradients + np.float32(EDGE_NOISE**2))
    # The mean of few frames keeps much of any texture by chance.
    needed = np.float32(MIN_PERSISTENCE + CHANCE / min(exposure.frames, MEMORY_FRAMES))
    # Lane markings and curbs persist as well, but they run along the flow.
    rows, columns = np.indices(kept.shape, np.float32)
    focus = (camera.intrinsics @ camera.translation).astype(np.float32)
    along_x, along_y = focus[0] - focus[2] * columns, focus[1] - focus[2] * rows
    parallax = np.hypot(along_x, along_y)
    across = np.abs(x * along_x + y * along_y) > 0.25 * np.sqrt(kept) * parallax
    outlines = (persistence > needed) & (kept > DARK_GRADIENT**2) & (across | (np.abs(x) < 0.02 * np.abs(y)))
    is_ahead = parallax < CLEAR_VIEW * camera.intrinsics[0, 0]
    fixed = _find_dark_parts(exposure, outlines, is_ahead)
    if exposure.frames >= MIN_FRAMES or exposure.agreement.any():
        level = cv2.blur(kept * (across & (np.abs(y) > 0.5 * np.abs(x))), (7, 1))
        edges = np.minimum(level / needed / (cv2.blur(exposure.gradients, (7, 1)) + EDGE_NOISE**2), 1.4)
        # An outline stands out from what is above it. In a textured reflection, any path finds edges.
        above = np.roll(cv2.blur(np.minimum(level * edges, 4 * EDGE_NOISE**2 + level), (21, 11)), 9, axis=0)
        edges *= level / (level + SALIENCE * above + EDGE_NOISE**2)
        # The road's agreement 5 rows above and below each pixel, along the flow.
        road = cv2.blur(np.clip(exposure.agreement / ROAD_AGREEMENT, -1, 1), (5, 3))
        slant = np.clip(along_x * along_y / (along_y**2 + 1), -3, 3)
        upper, lower = (sample(road, np.stack([columns + rise * slant, rows + rise])) for rise in (-5, 5))
        # Only the road behind it distinguishes a tall reflection from a hood. A side camera has no such road.
        is_unsure = exposure.frames < MIN_FRAMES or (is_ahead.any() and not exposure.agreement.any())
        max_height_frac = HOOD_FRAC / 2 if is_unsure else HOOD_FRAC
        maps = edges, np.maximum(upper, 0), lower, _find_seen_road(exposure.agreement)
        if rectifier is None:
            fixed |= _find_hood(max_height_frac, *maps)
        else:  # The limits on a hood's shape hold for the frame. In the pinhole, it is higher and narrower.
            hood = _find_hood(max_height_frac, *map(rectifier.reduced_to_frame, maps))
            fixed |= rectifier.reduced_to_pinhole(hood)
    reflection = np.zeros_like(kept)
    if exposure.frames >= MIN_FRAMES:
        is_clear = _may_hold_text(exposure.gray, camera) & ~is_ahead & ~dilate(fixed, 5)
        fixed |= _find_text(x, y, (persistence > 0.75) & is_clear)
        lasting = across & (persistence > 2 * needed) & ~dilate(fixed, 9)
        reflection = cv2.blur(kept * lasting, (WINDOW_PX, WINDOW_PX))
    # A hood's outline vanishes for a while if the paint mirrors something of the road's brightness.
    support = np.maximum(before.support - 1 / KEPT_SEARCHES, 0)
    if exposure.frames >= MIN_FRAMES:
        support[fixed] = 1
    return FixedParts(dilate(fixed | (support > 0), 3), reflection, support)


def find_veiled_road(parts: FixedParts, exposure: Exposure, gray: Gray, road: RoadMotion) -> Region | None:
    """Find the road pixels of image 1 in which reflections dominate."""
    veiled = parts.reflection > MIN_REFLECTION
    if not veiled.any():
        return None
    x, y = _gradient(cv2.GaussianBlur(gray - exposure.recent, (5, 5), 1))
    veiled &= cv2.blur(x * x + y * y, (WINDOW_PX, WINDOW_PX)) < 0.5 + parts.reflection
    # A car that keeps its distance persists as well, but near the horizon.
    slope = np.linalg.solve(road.camera.intrinsics.T, road.plane / np.linalg.norm(road.plane))
    rows, columns = np.arange(len(veiled))[:, None], np.arange(veiled.shape[1])
    veiled &= slope[0] * columns > MIN_VEILED_DIP - slope[1] * rows - slope[2]
    return veiled if veiled.mean() > 0.005 else None


def _find_dark_parts(exposure: Exposure, edges: Region, is_ahead: Region) -> Region:
    """Find the dark and constant regions at the image's border whose outline is a persistent edge.

    A region that reaches the pixels ahead is the night sky.
    """
    level = min(DARK_LEVEL, 0.4 * float(exposure.gray.mean()))  # At night, most of the image is dark.
    dark = (exposure.gray < level) & (exposure.squares - exposure.gray**2 < DARK_SPREAD**2)
    dark = dilate(~dilate(~dark, 3), 3)
    count, parts = cv2.connectedComponents(dark.view(np.uint8))
    outline = dark & dilate(~dark, 3)
    length = np.bincount(parts[outline], minlength=count)
    sharp = np.bincount(parts[outline & dilate(edges, 5)], minlength=count)
    at_border = np.bincount(np.r_[parts[0], parts[-1], parts[:, 0], parts[:, -1]], minlength=count)
    is_fixed = (sharp > 0.75 * length) & (at_border > 0.3 * length) & (length > 30)
    is_fixed[parts[is_ahead]] = False
    return np.asarray(is_fixed[parts])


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
    return np.asarray(lines & (boxes[:, cv2.CC_STAT_WIDTH] > 16)[parts])


def _find_seen_road(agreement: Map) -> Region:
    """Find the tall regions that clearly move with the road. Glossy paint agrees only in patches."""
    clear = cv2.blur(np.clip(agreement / ROAD_AGREEMENT, -4, 2), (5, 5)) > 1
    clear = dilate(~dilate(~clear, 5), 5)  # Thin threads would join those patches into a tall region.
    _, parts, boxes, _ = cv2.connectedComponentsWithStats(clear.view(np.uint8))
    return np.asarray(clear & (boxes[:, cv2.CC_STAT_HEIGHT] > MIN_MARK_FRAC * len(clear))[parts])


def _find_hood(
    max_height_frac: float, edges: Map, road_above: Map, road_below: Map, seen_road: Region
) -> Region:
    """Find the area below the long persistent edges at the bottom, unless the road shows through it.

    `edges` is about 1 on an outline. Reflections in paint agree with the road as often as they disagree.
    """
    height, width = edges.shape
    top = height - int(HOOD_FRAC * height)
    edges, road_above, road_below = (values[top:, ::2].copy() for values in (edges, road_above, road_below))
    edges[: max(int((1 - max_height_frac) * height) - top, 0)] = 0
    edges[-4:] = 0  # Encoders leave lines along the border.
    through = road_above * road_below
    penalty = 2 * np.maximum(cv2.blur(through, (7, 3)) - 0.1, 0)
    rows, columns = np.arange(len(edges))[:, None], np.arange(edges.shape[1])
    floor = np.full(len(columns), len(edges))
    lowest_road = np.where(seen_road[top:, ::2], rows, 0).max(axis=0)
    for _ in range(3):  # The strongest edge may be a bar's, the dashboard's or a reflection's.
        gains = np.where(rows >= floor - 1, np.float32(0), 0.6 * edges - 0.3 - penalty)
        path = np.empty_like(columns)
        trace_path(gains.astype(np.float32), np.array([0, 0.3, 0.9], np.float32), path)
        on_edge = dilate(edges > 0.5, 3)[path, columns]
        changes = np.flatnonzero(np.diff(np.r_[False, path < floor - 1, False]))
        for start, stop in zip(changes[::2], changes[1::2], strict=True):
            line = (path[start:stop], columns[start:stop])
            seen = on_edge[start:stop].mean()
            is_long = stop - start > (0.1 if start == 0 or stop == len(path) else 0.3) * len(path)
            is_opaque = through[line].sum() < 0.3 + MAX_TRANSMISSION * np.square(road_above[line]).sum()
            is_opaque &= np.count_nonzero(lowest_road[start:stop] > line[0] + MARK_DEPTH_PX) < 4
            # A chain of reflections has gaps and corners.
            is_main = floor[start:stop].min() == len(edges) or stop - start > 0.6 * len(path)
            is_unbroken = seen > 1 - 0.12 * (stop - start) / len(path)
            is_outline = (is_main and is_unbroken) or (seen > 0.6 and _is_arc(line[0], len(path)))
            if is_long and is_outline and is_opaque:
                floor[start:stop] = line[0]
        edges[np.abs(rows - path) <= 2] = 0
    return np.asarray(np.arange(height)[:, None] >= top + np.repeat(floor, 2)[:width])


def _is_arc(rows: np.ndarray, width: int) -> bool:
    """Return whether a path is one smooth curve over at least half of the image's width."""
    powers = np.vander(np.linspace(-1, 1, len(rows)), 5)
    residuals = rows - powers @ np.linalg.lstsq(powers, rows.astype(float), rcond=None)[0]
    return bool(2 * len(rows) > width and np.abs(residuals).mean() < 1)
