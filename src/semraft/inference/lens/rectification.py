"""Rectification: the maps between distorted frames and the images of an ideal pinhole camera."""

from copy import deepcopy
from dataclasses import replace
from functools import cached_property

import cv2
import numpy as np

from semraft.inference.estimator.hints import Hints
from semraft.inference.lens.flow_conversion import Field, FlowConverter, sample_at
from semraft.sample.geometry.camera import Camera, has_only_distortion
from semraft.sample.geometry.derived import once_per_frame
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import interpolate, reduced_size, scaling, shrink
from semraft.sample.geometry.types import CameraMotion, Region, Scene

MAX_TANGENTS = (1.8, 1.0)
"""The pinhole ends at 61 degrees along the frame's longer side and at 45 along its shorter side."""
MAX_GROWTH = 1.6
"""The pinhole has at most this many times the pixels of the frame. Otherwise it keeps the center's detail."""
MAX_UNCALIBRATED_GROWTH = 1.1
"""The limit for lens distortion measured without a focal length, where more pixels gain no accuracy."""
GRID_POINTS = 20_000
"""The rays of the frame's pixels are interpolated between this many points."""
REACH_FRAC = 0.3
"""Flow may leave the pinhole by this fraction of its longer side."""
MAX_TABLE_PX = 1500
"""The longer side of the table that projects the ends of that flow."""
MAX_CUBIC_PIXELS = 2_000_000
"""A larger frame is matched at half its size or less, where the slow cubic interpolation gains nothing."""
RIM_FRAC = 0.012
"""The pinhole's pixels within this fraction of its longer side around the frame count as seen, so that no
pixel of the frame is interpolated from unseen pixels."""


class Rectifier:
    """Converts images to the pinhole, and results back to the pixels of the frames.

    Args:
        max_pixels: Larger frames are reduced to this size before they are rectified.
        pinhole: The pinhole's size and matrix K. By default, it shows the frames with their detail.

    Attributes:
        size: The height and width of the pinhole's images.
        intrinsics: The pinhole's matrix K.
        unseen: The pinhole's pixels that the frame does not show.
        beyond: The frame's pixels that the pinhole does not show.
    """

    def __init__(
        self,
        camera: Camera,
        max_pixels: float = np.inf,
        pinhole: tuple[tuple[int, int], Matrix] | None = None,
    ) -> None:
        assert camera.size is not None
        self.camera = camera
        rays = _rays_of_pixels(camera, camera.size)
        self._source_size = reduced_size(camera.size, max_pixels)
        self.size, self.intrinsics = pinhole or _choose_pinhole(camera, rays, self._source_size)
        self._from_pinhole = cv2.transform(rays, self.intrinsics[:2])
        self._from_frame = _project_grid(camera, self.intrinsics, self.size)
        self._from_source = cv2.transform(self._from_frame, scaling(camera.size, self._source_size)[:2])
        self.beyond = ~_is_inside(self._from_pinhole, self.size, 1)
        rim = np.ones((2 * round(RIM_FRAC * max(self.size)) + 1,) * 2, np.uint8)
        self._is_seen = _is_inside(self._from_frame, camera.size, 0.5)
        self.unseen = cv2.dilate(self._is_seen.view(np.uint8), rim) == 0

        table_size, to_table = _lay_out_table(self.size)
        table = _project_grid(camera, to_table @ self.intrinsics, table_size)
        self._to_frame = FlowConverter(self._from_pinhole, table, to_table, self.size)
        self._resized: dict[tuple[int, int], Rectifier] = {}

    def resized(self, frame_size: tuple[int, int]) -> Rectifier:
        """Return the rectifier between frames of another height and width, and a pinhole of their detail."""
        if frame_size != self.beyond.shape and frame_size not in self._resized:
            size = reduced_size(self.size, MAX_UNCALIBRATED_GROWTH * frame_size[0] * frame_size[1])
            pinhole = size, scaling(self.size, size) @ self.intrinsics
            camera = self.camera.warped(scaling(self.beyond.shape, frame_size), frame_size)
            self._resized[frame_size] = Rectifier(camera, pinhole=pinhole)
        return self._resized.get(frame_size, self)

    def complete_hints(self, hints: Hints, fixed: Region | None) -> Hints:
        """Add the pinhole's matrix K to its hints, and its pixels that are unseen or `fixed` in the frame."""
        hidden = self.unseen if fixed is None else self.unseen | self.labels_to_pinhole(fixed)
        if hints.fixed is not None:
            hidden = hidden | hints.fixed
        return replace(
            hints, intrinsics=self.intrinsics, fixed=hidden if hidden.any() else None, unseen=~self._is_seen
        )

    def image_to_pinhole(self, image: np.ndarray) -> np.ndarray:
        """Rectify a frame. The result must not be changed."""
        return _rectify(image, self)

    def labels_to_pinhole(self, labels: np.ndarray) -> np.ndarray:
        """Rectify a bool mask or a map of ids."""
        return _sample_nearest(labels, self._from_frame)

    def labels_to_frame(self, labels: np.ndarray) -> np.ndarray:
        """Undo `labels_to_pinhole`. The pixels beyond the pinhole get the nearest value."""
        return _sample_nearest(labels, self._from_pinhole)

    def reduced_to_frame(self, values: np.ndarray) -> np.ndarray:
        """Convert a reduced map or mask of the pinhole to one of the frame, with the same size."""
        return _sample_reduced(values, self._from_pinhole, self.size)

    def reduced_to_pinhole(self, values: np.ndarray) -> np.ndarray:
        """Undo `reduced_to_frame`."""
        return _sample_reduced(values, self._from_frame, self.beyond.shape)

    def point_to_pinhole(self, x: int, y: int) -> tuple[int, int]:
        """Return the pinhole's pixel that is nearest to a pixel of the frame."""
        column, row = self._from_pinhole[y, x].round().clip(0, np.subtract(self.size[::-1], 1))
        return int(column), int(row)

    def flow_to_frame(self, flow: Field) -> Field:
        """Convert a flow of the pinhole. Zero flow stays exactly zero."""
        return self._to_frame.convert(flow, np.inf)

    def flow_to_pinhole(self, flow: Field, max_pixels: float = np.inf) -> Field:
        """Convert a flow of the frames, on a grid of at most `max_pixels`."""
        return self._to_pinhole.convert(flow, max_pixels)

    @cached_property
    def _to_pinhole(self) -> FlowConverter:
        size, to_table = _lay_out_table(self.beyond.shape)
        rays = _rays_of_pixels(self.camera.warped(to_table, size), size)
        table = cv2.transform(rays, self.intrinsics[:2])
        return FlowConverter(self._from_frame, table, to_table, self.beyond.shape)

    def motion_to_frame(self, motion: CameraMotion | None) -> CameraMotion | None:
        """Give a motion the matrix K of the frames, which holds near their center."""
        return None if motion is None else replace(motion, intrinsics=self.camera.intrinsics.copy())

    def scene_to_frame(self, scene: Scene, flow: Field) -> Scene:
        """Convert a scene of the pinhole's size, given its converted flow. Beyond it, nothing is known."""
        is_known = ~self.beyond

        def convert(values: np.ndarray) -> np.ndarray:
            return np.asarray(_sample_nearest(values, self._from_pinhole) * is_known)

        of_border = flow[self.beyond]  # The caller may change the flow before it reads the static flow.

        def convert_static_flow() -> Field:
            static_flow = self.flow_to_frame(scene.static_flow)
            static_flow[self.beyond] = of_border
            return static_flow

        converted = replace(
            scene,
            flow=flow,
            moving=convert(scene.moving),
            camera=self.motion_to_frame(scene.camera),
            lens=deepcopy(self.camera),
            # Without these placeholders, `replace` would compute the deferred fields.
            confidence=flow[..., 0],
            inverse_depth=None,
            static_flow=flow,
        )
        converted._defer(
            confidence=lambda: convert(scene.confidence),
            inverse_depth=lambda: None if scene.inverse_depth is None else convert(scene.inverse_depth),
            static_flow=convert_static_flow,
        )
        return converted


def _lay_out_table(size: tuple[int, ...]) -> tuple[tuple[int, int], Matrix]:
    """Return the size of a table that covers the ends of an image's flow, and the map from pixels to it."""
    reach_px = REACH_FRAC * max(size)
    whole = size[0] + 2 * reach_px, size[1] + 2 * reach_px
    scale = min(MAX_TABLE_PX / max(whole), 1.0)
    to_table = np.array([[scale, 0, scale * reach_px], [0, scale, scale * reach_px], [0, 0, 1]])
    return (round(scale * whole[0]), round(scale * whole[1])), to_table


@once_per_frame
def _rectify(image: np.ndarray, rectifier: Rectifier) -> np.ndarray:
    source = shrink(image, rectifier._source_size)
    method = cv2.INTER_CUBIC if source.shape[0] * source.shape[1] <= MAX_CUBIC_PIXELS else cv2.INTER_LINEAR
    return sample_at(source, rectifier._from_source, method)


def _sample_nearest(values: np.ndarray, positions: Field) -> np.ndarray:
    plain = values.view(np.uint8) if values.dtype == bool else values
    return sample_at(plain, positions, cv2.INTER_NEAREST).view(values.dtype)


def _sample_reduced(values: np.ndarray, positions: Field, full_size: tuple[int, ...]) -> np.ndarray:
    reduced = cv2.transform(interpolate(positions, values.shape), scaling(full_size, values.shape)[:2])
    return _sample_nearest(values, reduced)


def _is_inside(positions: Field, size: tuple[int, ...], margin_px: float) -> Region:
    high = (size[1] - 1 + margin_px, size[0] - 1 + margin_px)
    return np.asarray(cv2.inRange(positions, (-margin_px, -margin_px), high) > 0)


def _rays_of_pixels(camera: Camera, size: tuple[int, int]) -> Field:
    """Return the ray of each pixel of a frame, as its x and y at a depth of 1."""
    step = max(int((size[0] * size[1] / GRID_POINTS) ** 0.5), 1)
    grid = np.dstack(np.meshgrid(np.arange(0, size[1] + step, step), np.arange(0, size[0] + step, step)))
    rays: np.ndarray = (
        camera.to_rays(grid.reshape(-1, 2).astype(float)).reshape(grid.shape).astype(np.float32)
    )
    # Whole steps keep the weights exact, which OpenCV's warps would round.
    for axis, count in enumerate(size):
        before, offsets = np.divmod(np.arange(count), step)
        weights = np.expand_dims(offsets.astype(np.float32) / step, (1 - axis, 2))
        rays = rays.take(before, axis) * (1 - weights) + rays.take(before + 1, axis) * weights
    return np.ascontiguousarray(rays)


def _choose_pinhole(
    camera: Camera, rays: Field, source_size: tuple[int, int]
) -> tuple[tuple[int, int], Matrix]:
    """Return the size and the matrix K of a pinhole that shows the frame's rays, up to the limits."""
    height, width = rays.shape[:2]
    focal = camera.intrinsics.diagonal()[:2]
    limits = np.array(MAX_TANGENTS if width / focal[0] >= height / focal[1] else MAX_TANGENTS[::-1])
    border = np.concatenate([rays[0], rays[-1], rays[:, 0], rays[:, -1]])
    low = np.maximum(border.min(axis=0), -limits)
    high = np.minimum(border.max(axis=0), limits)
    growth = MAX_UNCALIBRATED_GROWTH if has_only_distortion(camera) else MAX_GROWTH
    focal = focal * min((growth * height * width / np.prod(focal * (high - low))) ** 0.5, 1)
    focal = focal * (source_size[1] / width)
    columns, rows = np.ceil(focal * (high - low)).astype(int) + 1
    center = -low * focal
    return (int(rows), int(columns)), np.array(
        [[focal[0], 0, center[0]], [0, focal[1], center[1]], [0, 0, 1]]
    )


def _project_grid(camera: Camera, pinhole: Matrix, size: tuple[int, int]) -> Field:
    """Return the frame's position of each pixel of a pinhole."""
    lens = cv2.fisheye if camera.model == "equidistant" else cv2
    arguments = camera.intrinsics, np.array(camera.distortion), np.eye(3), pinhole, size[::-1], cv2.CV_32FC1
    positions = cv2.merge(lens.initUndistortRectifyMap(*arguments))
    # A polynomial folds back beyond the angles that it was fitted to, so it is continued from there.
    angles, radii = camera.radial_curve()
    corners = np.array([[0, 0], size[::-1]]) - pinhole[:2, 2]
    if np.hypot(*np.abs(corners / pinhole.diagonal()[:2]).max(axis=0)) < np.tan(angles[-1]):
        return np.asarray(positions)
    rows, columns = np.indices(size, np.float32)
    rays = cv2.transform(cv2.merge([columns, rows]), np.linalg.inv(pinhole)[:2])
    tangents = cv2.magnitude(*cv2.split(rays))
    is_folded = tangents > np.tan(angles[-1])
    radius = radii[-1] + (np.arctan(tangents[is_folded]) - angles[-1]) / 2
    distorted_rays = rays[is_folded] * (radius / tangents[is_folded])[:, None]
    positions[is_folded] = distorted_rays * camera.intrinsics.diagonal()[:2] + camera.intrinsics[:2, 2]
    return np.asarray(positions)
