"""The correction of a drive's flow where its texture has contradicted the scene for several frames.

The scene is searched in steps of a pixel or more, and its priors favor wide, static surfaces. At a camera's
frame rate, a walker or a lamp differs from such a surface by less than one pair can prove. So each pair
measures the offset of the texture from the scene's flow (Lucas and Kanade, 1981), and the matching errors
with and without that offset are averaged along the flow.
"""

import cv2
import numpy as np

from semraft.inference.estimator.imaging.levels import standardize
from semraft.inference.estimator.scene.correspondence.matching import (
    Gray,
    Map,
    Positions,
    Region,
    close_gaps,
    dilate,
    length,
    local_mean,
    sample,
    transform,
)
from semraft.inference.estimator.state import TextureRecord
from semraft.inference.estimator.views import Views
from semraft.sample import Flow
from semraft.sample.geometry.bars import mark_bars
from semraft.sample.geometry.derived import once_per_frame, to_gray
from semraft.sample.geometry.sizes import (
    interpolate,
    limit_side,
    reduced_size,
    resize_flow,
    resize_mask,
    scaling,
    shrink,
)
from semraft.sample.geometry.types import Scene

BLUR_PX = 1.0
"""Without this blur, the bilinear interpolation would bias a slow flow by a tenth of a pixel."""
SHADING_PX = 19
"""The mean of a window of this side is removed, because the exposure may change."""
MIN_GRID_PIXELS = 320 * 180
"""The grid has half the matched height and width, or at least this size if the frames have it."""
WINDOW = 7
"""The side of the square that shares an offset, on that grid."""
ERROR_WINDOW = 5
DAMPING = 0.5
"""The squared gradient, in gray levels per pixel, at which the texture and the scene have equal weights."""
ITERATIONS = 2
PAIR_WEIGHT = 0.2
"""The weight of the latest pair in the mean errors."""
MIN_GAIN = 0.3
"""The texture wins if its offset lowers the mean error by this many gray levels."""
MAX_RATIO = 0.75
"""It must also lower that error to this fraction, which a fit to noise does not."""
GAP = 7
"""Narrower gaps between the points that the texture wins are the blank parts of the same thing."""
MAX_CHANGE_PX = 1.0
"""An offset that differs by more from the preceding pair's may be a false match at an outline."""
CLEAR_RATIO = 0.55
"""It counts at once only if it lowers the pair's own error to this fraction, in a wide window."""
CLEAR_WINDOW = 9
MAX_OFFSET_PX = 8.0
MAX_LAG_PX = 2.5
"""The limit of an offset that slows the flow. Reflections and compressed asphalt match without moving."""


def follow_texture(
    record: TextureRecord | None, views: Views, scene: Scene
) -> tuple[Scene, TextureRecord | None]:
    """Give the texture its own flow where it has contradicted a scene of the frames, and update the record.

    The scene may be reduced. Its flow is changed in place, unless it is coarser than the record.
    """
    seen = views.seen
    record = record if seen.follows else None
    if not seen.is_in_drive:
        return scene, (record if seen.motion.is_repeated else None)
    size = reduced_size(limit_side(views.frame_size, seen.pair.max_side), seen.pair.options.max_pixels)
    grid = reduced_size(size, max(size[0] * size[1] / 4, MIN_GRID_PIXELS))
    fixed = mark_bars(*views.frames, views.fixed_in_frames)
    fixed = np.zeros(grid, bool) if fixed is None else resize_mask(fixed, grid)
    if scene.moving.size < fixed.size:
        scene = scene.resized(grid, fixed, on_demand=True)
    first, second = (
        _keep_texture(to_gray(standardize(shrink(image, size), seen.levels))) for image in views.frames
    )
    offset, record = weigh_texture(record, first, second, resize_flow(scene.flow, grid), fixed)
    scene.flow[...] += resize_flow(offset, scene.moving.shape)
    return scene, record


def weigh_texture(
    record: TextureRecord | None, first: Map, second: Map, scene_flow: Flow, fixed: Region
) -> tuple[Flow, TextureRecord]:
    """Return the offset that the texture of two images has earned, and the next record.

    The flow, the offset and the mask of the fixed parts lie on the record's grid, and count its steps.
    """
    points = np.ascontiguousarray(np.indices(fixed.shape, np.float32)[::-1])
    flow = np.ascontiguousarray(scene_flow.transpose(2, 0, 1))
    ends = points + flow
    # The outline of a fixed part does not move with the scene, and hides the matches that end behind it.
    is_free = ~dilate(fixed, 3)
    is_seen = is_free & (cv2.remap(is_free.view(np.uint8), ends[0], ends[1], cv2.INTER_NEAREST) > 0)

    scene_error, texture_error, *start = _recall(record, points - flow)
    earlier = np.stack(start)
    to_pixels = scaling(fixed.shape, first.shape)
    offset, without_offset, with_offset = _measure_offset(
        first, second, transform(to_pixels[:2], ends), earlier, is_seen
    )
    scene_error += PAIR_WEIGHT * (without_offset - scene_error)
    texture_error += PAIR_WEIGHT * (with_offset - texture_error)
    wins = texture_error < np.minimum(scene_error - MIN_GAIN, MAX_RATIO * scene_error)

    step_px = to_pixels.diagonal()[:2, None, None].astype(np.float32)
    is_slower = length(step_px * flow + offset) < length(step_px * flow)
    is_near = length(offset) < np.where(is_slower, np.float32(MAX_LAG_PX), np.float32(MAX_OFFSET_PX))
    offset *= close_gaps(wins, GAP) & is_near & is_seen
    is_steady = length(offset - earlier) < MAX_CHANGE_PX
    is_clear = local_mean(with_offset - CLEAR_RATIO * without_offset, CLEAR_WINDOW) < 0
    earned = offset * (is_steady | is_clear) / step_px
    return np.asarray(cv2.merge([*earned])), TextureRecord(scene_error, texture_error, *offset)


@once_per_frame
def _keep_texture(gray: Gray) -> Map:
    smooth = np.asarray(cv2.GaussianBlur(gray.astype(np.float32), (5, 5), BLUR_PX))
    return np.asarray(smooth - local_mean(smooth, SHADING_PX))


def _recall(record: TextureRecord | None, sources: Positions) -> list[Map]:
    """Return the record's four maps at the places where the points were in the preceding pair."""
    if record is None or record.scene_error.shape != sources.shape[1:]:
        return list(np.zeros((4, *sources.shape[1:]), np.float32))
    maps = record.scene_error, record.texture_error, record.offset_x, record.offset_y
    return list(cv2.split(sample(cv2.merge(maps), sources)))


def _measure_offset(
    first: Map, second: Map, targets: Positions, offset: Positions, is_seen: Region
) -> tuple[Positions, Map, Map]:
    """Improve an offset from the targets. Also return the local errors without and with the result."""
    grid = is_seen.shape
    weights = is_seen.astype(np.float32)
    values = interpolate(first, grid)
    x, y = (weights * interpolate(cv2.Sobel(first, -1, at, 1 - at, scale=1 / 8), grid) for at in (1, 0))
    xx, xy, yy = (local_mean(product, WINDOW) for product in (x * x + DAMPING, x * y, y * y + DAMPING))
    inverse = 1 / (xx * yy - xy * xy)
    for _ in range(ITERATIONS):
        # The window solves for its whole offset, because a sum of updates would amplify the noise
        # (Le Besnerais and Champagnat, 2005).
        change = x * offset[0] + y * offset[1] + values - sample(second, targets + offset)
        along_x, along_y = local_mean(x * change, WINDOW), local_mean(y * change, WINDOW)
        offset = np.stack([yy * along_x - xy * along_y, xx * along_y - xy * along_x]) * inverse
    without_offset, with_offset = (
        local_mean(weights * cv2.absdiff(sample(second, ends), values), ERROR_WINDOW)
        for ends in (targets, targets + offset)
    )
    return offset, without_offset, with_offset
