"""Exact geometry of the driving world: visibility, flow and occlusion.

A scene is a set of flat patches (rectangles and ellipses), each of which moves rigidly between two frames.
Under a pinhole camera, a plane's inverse depth and its surface coordinates divided by depth are affine
functions of the pixel, so visibility, flow and occlusion have closed forms. Pixel coordinates in this module
are relative to the image center, which keeps float32 errors small. The module does not depend on appearance
or classes.
"""

from dataclasses import dataclass

import numpy as np
from jaxtyping import Bool, Float32, Float64, Int, Shaped

from semraft.data.synthetic.world.visibility import find_nearest, follow

PATCH = np.dtype(
    [
        ("corner", "f8", 3),  # Top-left corner relative to the body's position, before its rotation.
        ("right", "f8", 3),  # Edge vector along the texture's x axis.
        ("down", "f8", 3),  # Edge vector along the texture's y axis. Right x down points into a closed body.
        ("position1", "f8", 3),  # Body position in frame 1, in meters: x right, y down, z forward.
        ("turn1", "f8", 2),  # The body's yaw about y and roll about its local z, in radians.
        ("position2", "f8", 3),
        ("turn2", "f8", 2),
        ("texture", "i4"),
        ("texel_start", "f8", 2),
        ("texel_count", "f8", 2),  # Number of texels along `right` and `down`.
        ("tint", "f8", 3),  # 255 leaves the texture unchanged.
        ("label", "u1"),
        ("instance", "i4"),
        ("ellipse", "?"),  # Whether the patch is the ellipse inscribed in the rectangle.
        ("closed", "?"),  # Whether it is part of a closed body, so that its back is never visible.
        ("moving", "?"),
    ]
)
"""The record type of one flat patch of a scene."""

NEAREST_M = 0.05
_FARTHEST_INVERSE_M = 1e-6


@dataclass(frozen=True, kw_only=True, slots=True)
class RenderCamera:
    """A pinhole camera in one frame. `rotation` maps world directions to camera directions."""

    size: tuple[int, int]
    focal_px: float
    position: Float64[np.ndarray, "3"]
    rotation: Float64[np.ndarray, "3 3"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Projection:
    """The patches of a scene as seen by one camera in one frame.

    The points of patch q are corner + s * right + t * down. Where the ray of the centered pixel (x, y) meets
    the patch's plane, `surfaces[q] @ (x, y, 1)` is (1/depth, s/depth, t/depth), and `planes[q] @ (1, s, t)`
    is that point in camera coordinates. A pixel is `uncertain` if a nearer patch ends next to it.
    """

    camera: RenderCamera
    planes: Float64[np.ndarray, "Q 3 3"]
    surfaces: Float64[np.ndarray, "Q 3 3"]
    boxes: Int[np.ndarray, "Q 4"]
    order: Int[np.ndarray, " N"]
    """Indices of the potentially visible patches, nearest first."""
    patch: Int[np.ndarray, "H W"]
    inverse_depth: Float32[np.ndarray, "H W"]
    uncertain: Bool[np.ndarray, "H W"]


def camera_rotation(yaw: float, pitch: float, roll: float) -> Float64[np.ndarray, "3 3"]:
    """Return the world-to-camera rotation. Yaw turns right, pitch up and roll clockwise, in radians."""
    (cy, sy), (cp, sp), (cr, sr) = ((np.cos(angle), np.sin(angle)) for angle in (yaw, pitch, roll))
    about_y = np.array([[cy, 0, -sy], [0, 1, 0], [sy, 0, cy]])
    about_x = np.array([[1, 0, 0], [0, cp, sp], [0, -sp, cp]])
    about_z = np.array([[cr, sr, 0], [-sr, cr, 0], [0, 0, 1]])
    return np.asarray(about_z @ about_x @ about_y)


def planes_in_camera(
    patches: Shaped[np.ndarray, " Q"], frame: int, camera: RenderCamera
) -> Float64[np.ndarray, "Q 3 3"]:
    """Return each patch's corner, right and down vectors as columns in camera coordinates, in meters."""
    yaw, roll = patches[f"turn{frame}"].T
    cos_yaw, sin_yaw, cos_roll, sin_roll = np.cos(yaw), np.sin(yaw), np.cos(roll), np.sin(roll)
    zero = np.zeros_like(yaw)
    turn = np.array(
        [
            [cos_yaw * cos_roll, -cos_yaw * sin_roll, sin_yaw],
            [sin_roll, cos_roll, zero],
            [-sin_yaw * cos_roll, sin_yaw * sin_roll, cos_yaw],
        ]
    ).transpose(2, 0, 1)
    local = np.stack([patches["corner"], patches["right"], patches["down"]], axis=2)
    world = turn @ local
    world[:, :, 0] += patches[f"position{frame}"] - camera.position
    return np.asarray(camera.rotation @ world)


def view(patches: Shaped[np.ndarray, " Q"], frame: int, camera: RenderCamera) -> Projection:
    """Find the patch that is visible at each pixel center, with a depth buffer over exact plane equations."""
    planes = planes_in_camera(patches, frame, camera)
    flatness = np.linalg.det(planes)
    seen = np.where(patches["closed"], flatness, np.abs(flatness)) > 1e-9
    surfaces = np.zeros_like(planes)
    surfaces[seen] = np.linalg.inv(planes[seen])
    surfaces[:, :, :2] /= camera.focal_px
    boxes = _pixel_boxes(planes, seen, camera)
    nearest_depth = _nearest_depth(planes)
    order = np.argsort(nearest_depth)  # Nearest first, so that hidden pixels are skipped early.
    order = order[(boxes[order, 0] < boxes[order, 1]) & (boxes[order, 2] < boxes[order, 3])]
    edges = _edge_functions(surfaces, patches["ellipse"], boxes, camera).astype(np.float32)
    x, y = (axis.astype(np.float32) for axis in centred_axes(camera.size))
    patch = np.zeros(camera.size, np.intp)
    inverse_depth = np.full(camera.size, _FARTHEST_INVERSE_M, np.float32)
    beside = np.zeros(camera.size, np.float32)
    find_nearest(order, boxes, edges, patches["ellipse"], x, y, patch, inverse_depth, beside)
    return Projection(
        camera=camera,
        planes=planes,
        surfaces=surfaces,
        boxes=boxes,
        order=order,
        patch=patch,
        inverse_depth=inverse_depth,
        uncertain=beside > inverse_depth,
    )


def flow_and_occlusion(
    first: Projection, second: Projection, ellipse: Bool[np.ndarray, " Q"]
) -> tuple[Float32[np.ndarray, "H W 2"], Float32[np.ndarray, "H W"], Bool[np.ndarray, "H W"]]:
    """Compute the flow from the first view to the second, the depth ratio second / first, and the occlusion.

    The flow is in pixels. A pixel is occluded if its match is beyond the second frame's outer pixel centers,
    behind the second camera, or behind another patch at its exact subpixel position.
    """
    focal = np.array([second.camera.focal_px, second.camera.focal_px, 1.0])[:, None]
    matches = focal * (second.planes @ first.surfaces)
    # Compute the displacement directly instead of the match, which keeps float32 accurate to 1e-4 px.
    shifts = matches.copy()
    shifts[:, 0, 0] -= matches[:, 2, 2]
    shifts[:, 1, 1] -= matches[:, 2, 2]
    # The inverse depth of each patch's nearest point, with a margin for rounding. It may be behind the
    # camera.
    nearest_depth = _nearest_depth(second.planes)
    reach = np.where(nearest_depth > 0, 1.001 / np.maximum(nearest_depth, 1e-9), np.inf)
    size = first.camera.size
    flow = np.empty((*size, 2), np.float32)
    stretch, occluded = np.empty(size, np.float32), np.empty(size, bool)
    follow(
        matches, shifts.astype(np.float32), *centred_axes(size), first.patch, second.patch, second.uncertain,
        second.order, reach, second.surfaces, second.boxes, ellipse, flow, stretch, occluded,
    )  # fmt: skip
    return flow, stretch, occluded


def centred_axes(size: tuple[int, int]) -> tuple[Float64[np.ndarray, " W"], Float64[np.ndarray, " H"]]:
    """Return the pixel coordinates relative to the image center, which lies on the optical axis."""
    height, width = size
    return np.arange(width) - (width - 1) / 2, np.arange(height) - (height - 1) / 2


def _nearest_depth(planes: Float64[np.ndarray, "Q 3 3"]) -> Float64[np.ndarray, " Q"]:
    depth = planes[:, 2]
    return np.asarray(depth[:, 0] + np.minimum(depth[:, 1], 0) + np.minimum(depth[:, 2], 0))


def _pixel_boxes(
    planes: Float64[np.ndarray, "Q 3 3"], seen: Bool[np.ndarray, " Q"], camera: RenderCamera
) -> Int[np.ndarray, "Q 4"]:
    """Return each patch's padded bounding box (x0, x1, y0, y1) with exclusive ends, or zeros if not visible.

    Each edge of the outline is clipped at `NEAREST_M` in front of the camera.
    """
    height, width = camera.size
    weights = np.array([[1, 0, 0], [1, 1, 0], [1, 1, 1], [1, 0, 1]], float).T
    corners = (planes @ weights).transpose(0, 2, 1)
    others = np.roll(corners, -1, axis=1)
    depth, other_depth = corners[..., 2], others[..., 2]
    crossing = (depth < NEAREST_M) != (other_depth < NEAREST_M)
    share = np.where(crossing, (NEAREST_M - depth) / np.where(crossing, other_depth - depth, 1), 0)
    cut = corners + share[..., None] * (others - corners)
    points = np.concatenate([corners, cut], axis=1)
    front = np.concatenate([depth >= NEAREST_M, crossing], axis=1)
    pixels = camera.focal_px * points[..., :2] / np.where(front, points[..., 2], 1)[..., None]
    centre = np.array([(width - 1) / 2, (height - 1) / 2])
    low = np.where(front[..., None], pixels, np.inf).min(axis=1) + centre - 2
    high = np.where(front[..., None], pixels, -np.inf).max(axis=1) + centre + 2
    low = np.clip(np.ceil(low), 0, (width, height)).astype(int)
    high = np.clip(np.floor(high) + 1, 0, (width, height)).astype(int)
    boxes = np.stack([low[:, 0], high[:, 0], low[:, 1], high[:, 1]], axis=1)
    return np.where(seen[:, None], boxes, 0)


def _edge_functions(
    surfaces: Float64[np.ndarray, "Q 3 3"],
    ellipse: Bool[np.ndarray, " Q"],
    boxes: Int[np.ndarray, "Q 4"],
    camera: RenderCamera,
) -> Float64[np.ndarray, "Q 5 3"]:
    """Return five affine functions of the centered pixel (x, y, 1) per patch. The last is the inverse depth.

    For a rectangle, the first four are the signed distances to its edges, positive inside, in pixel widths
    along the normal. For an ellipse, the first three are c, a and b, such that c^2 - a^2 - b^2 is positive
    inside and greater than -1 at the corners of every pixel cell that the outline crosses.
    """
    inverse, s, t = surfaces.transpose(1, 0, 2)
    lines = np.stack([s, inverse - s, t, inverse - t], axis=1)
    lines = lines / np.maximum(np.abs(lines[..., :2]).sum(axis=2), 1e-12)[..., None]
    terms = np.stack([inverse, 2 * s - inverse, 2 * t - inverse], axis=1)
    # The conic's gradient 2 C p is largest at a corner of the box. A second-order term bounds its change.
    conic = terms[:, 0, :, None] * terms[:, 0, None] - terms[:, 1, :, None] * terms[:, 1, None]
    conic = conic - terms[:, 2, :, None] * terms[:, 2, None]
    x, y = centred_axes(camera.size)
    columns, rows = x[0] + boxes[:, [0, 0, 1, 1]], y[0] + boxes[:, [2, 3, 2, 3]]
    corners = np.stack([columns, rows, np.ones_like(rows)], axis=1)
    slope = np.linalg.norm(2 * conic[:, :2] @ corners, axis=1).max(axis=1)
    bend = 2 * np.linalg.norm(conic[:, :2, :2], axis=(1, 2))
    steepness = np.maximum(slope * np.sqrt(2) + bend, 1e-30)
    terms = terms / np.sqrt(steepness)[:, None, None]
    shape = np.where(ellipse[:, None, None], np.concatenate([terms, terms[:, :1]], axis=1), lines)
    return np.asarray(np.concatenate([shape, inverse[:, None]], axis=1))
