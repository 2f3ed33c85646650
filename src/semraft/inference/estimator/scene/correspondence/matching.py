"""The cost of matching pixels between two images."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, Float32, UInt8

from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.kernels import matching_numba
from semraft.ops.bounds import in_frame
from semraft.ops.kernels.side_tasks import map_side_by_side, split_rows
from semraft.sample import Image
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.derived import once_per_frame, to_gray
from semraft.sample.geometry.sizes import scaling
from semraft.sample.geometry.types import Region as Region

type Positions = Float32[np.ndarray, "2 _ _"]
"""The x and y coordinates of a grid of points, in pixels."""
type Map = Float32[np.ndarray, "_ _"]
"""A scalar value for each point of a grid."""
type Gray = UInt8[np.ndarray, "_ _"]
type Features = Float32[np.ndarray, "_ _ 4"]
"""The locally normalized brightness, its gradients in x and y, and the gray level."""

HALF = np.s_[::2, ::2]
"""The index of the half grid."""
EVERYWHERE: Box = slice(None), slice(None)
NEUTRAL_COST = 0.45
"""A cost between a good match (about 0.2) and a random one (about 0.7).

It is the threshold for a good match, and the cost of a match outside the image.
"""
MATCHED_COST = 0.35
"""A flow whose local cost on texture is below this value is confirmed by the images."""
CLEAR_GAIN = 0.2
"""Another flow must lower that cost by this much to replace a confirmed flow."""
SLOPE_GAIN = 4
"""The scale of the gradient features, which gives them about the same range as the brightness."""
_NOISE = 4
"""Gray levels that are added to the local contrast, so that noise in flat regions is not amplified."""
_COST_WEIGHTS = np.array([[1, 1, 1, 0]], np.float32) / 3
_NO_CELLS = np.zeros((0, 0, 5), np.float32)


class ImagePair(NamedTuple):
    """An image pair with its precomputed matching features."""

    image1: Image
    grays: tuple[Gray, Gray]
    features: tuple[Features, Features]
    sources: Features
    """The features of image 1 on the half grid."""
    pixels: Positions
    """The position of each point of the half grid."""
    texture: Map
    """The standard deviation of the gray levels around each point of the half grid."""
    is_open: UInt8[np.ndarray, "_ _"] | None = None
    """0 on the pixels that are fixed to the camera. They hide a match just as the image's border does."""
    levels: Levels = Levels()
    """The levels that the images had before they were standardized."""

    @property
    def size(self) -> tuple[int, int]:
        """Height and width of the images."""
        return self.image1.shape[0], self.image1.shape[1]

    def contains(self, targets: Float[np.ndarray, "2 ..."]) -> np.ndarray:
        """Return True for the positions that lie inside the images, and not on a fixed part."""
        inside = in_frame(targets[0], targets[1], self.size)
        if self.is_open is not None:
            x, y = (np.atleast_2d(axis).astype(np.float32, copy=False) for axis in targets)
            inside &= cv2.remap(self.is_open, x, y, cv2.INTER_NEAREST).reshape(inside.shape) > 0
        return np.asarray(inside)

    def cost(self, targets: Positions, box: Box = EVERYWHERE, cells: np.ndarray = _NO_CELLS) -> Map:
        """Compute the cost (0 to 1) of matching each point in `box` of the half grid with its target.

        `cells` gets the sums that `matching_numba.match_costs` describes.
        """
        sources = np.ascontiguousarray(self.sources[box])
        targets = np.ascontiguousarray(targets, np.float32).reshape(2, *sources.shape[:2])
        cost = np.empty(sources.shape[:2], np.float32)
        is_open = np.zeros((0, 0), np.uint8) if self.is_open is None else self.is_open
        neutral = np.float32(NEUTRAL_COST)

        def match_rows(rows: slice) -> None:
            some = np.ascontiguousarray(targets[:, rows])
            matching_numba.match_costs(
                sources[rows], self.features[1], is_open, some, neutral, cost[rows], cells
            )

        # A box is too small to split, and a cell spans two rows.
        is_split = box is EVERYWHERE and not cells.size
        map_side_by_side(match_rows, split_rows(len(cost)) if is_split else [slice(None)])
        return cost

    def local_cost(self, targets: Positions, side: int = 5, box: Box = EVERYWHERE) -> Map:
        """Average the cost over a square window around each point."""
        return local_mean(self.cost(targets, box), side)

    def cost_of_points(self, points: Positions, targets: Positions) -> Map:
        """Compute the cost of matching any points of image 1 with their targets."""
        cost = point_costs(sample(self.features[0], points), sample(self.features[1], targets))
        return np.where(self.contains(targets), cost, NEUTRAL_COST)

    def targets_of(self, flow: Float32[np.ndarray, "_ _ 2"]) -> Positions:
        """Return the targets of the half grid under a flow of the whole image."""
        return np.ascontiguousarray(self.pixels + flow[HALF].transpose(2, 0, 1))


def prepare_pair(
    image1: Image, image2: Image, fixed: Region | None = None, levels: Levels = Levels()
) -> ImagePair:
    """Compute the features of two RGB images, of which `fixed` marks the opaque parts of the vehicle."""
    grays = to_gray(image1), to_gray(image2)
    features = sharp_features(grays[0]), sharp_features(grays[1])
    sources = to_half_grid(features[0])
    gray = np.ascontiguousarray(sources[..., 3])
    texture = np.sqrt(np.abs(local_mean(gray * gray, 5) - local_mean(gray, 5) ** 2))
    pixels = 2 * np.indices(gray.shape, np.float32)[::-1]
    is_open = None if fixed is None else np.ascontiguousarray(~fixed).view(np.uint8)
    return ImagePair(image1, grays, features, sources, np.ascontiguousarray(pixels), texture, is_open, levels)


def point_costs(first: Features, second: Features) -> Map:
    """Compute the cost (0 to 1) of matching the features of each point with the other's."""
    return np.asarray(np.minimum(cv2.transform(cv2.absdiff(first, second), _COST_WEIGHTS), 1))


def to_half_grid(image: np.ndarray) -> np.ndarray:
    """Copy every second row and column of an image. Whole pixels are copied faster than their channels."""
    pixels = np.ascontiguousarray(image).reshape(*image.shape[:2], -1)
    half = pixels.view(f"V{pixels[0, 0].nbytes}")[HALF].copy().view(image.dtype)
    return half.reshape(*half.shape[:2], *image.shape[2:])


def from_half_grid(values: np.ndarray, pair: ImagePair, size: tuple[int, ...]) -> np.ndarray:
    """Interpolate values on the half grid bilinearly at the pixels of an image of any size."""
    to_grid = scaling(size, pair.size)[:2] / 2
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    return np.asarray(cv2.warpAffine(values, to_grid, (size[1], size[0]), None, flags, cv2.BORDER_REPLICATE))


def sharp_features(gray: Gray) -> Features:
    """Compute the features by which an `ImagePair` compares pixels."""
    return contrast_features(gray, 0.8, 9)


@once_per_frame
def contrast_features(gray: np.ndarray, blur_px: float, window_px: int) -> Features:
    """Compute features of which the first three do not depend on exposure and shadows.

    Args:
        gray: Gray levels, 0 to 255.
        blur_px: Standard deviation of the blur that is applied first.
        window_px: Side of the neighborhood whose mean and contrast are removed.
    """
    smooth = np.asarray(cv2.GaussianBlur(gray.astype(np.float32, copy=False), (0, 0), blur_px))
    relative = normalize_contrast(smooth, window_px)
    slope_x, slope_y = (cv2.Sobel(relative, -1, x, 1 - x, scale=SLOPE_GAIN / 8) for x in (1, 0))
    return np.asarray(cv2.merge([relative, slope_x, slope_y, smooth]))


def normalize_contrast(gray: Map, window_px: int) -> Map:
    """Remove the mean and the contrast of the square window around each pixel."""
    margin = window_px // 2
    relative = np.empty_like(gray)
    padded = cv2.copyMakeBorder(gray, margin, margin, margin, margin, cv2.BORDER_REFLECT_101)
    matching_numba.normalize_contrast(padded, window_px, np.float32(_NOISE), relative)
    return relative


def local_mean(values: Map, side: int) -> Map:
    """Apply a box filter, which averages over a square window around each point."""
    return np.asarray(cv2.blur(values, (side, side)))


def sample(image: Float32[np.ndarray, "..."] | UInt8[np.ndarray, "..."], at: Positions) -> np.ndarray:
    """Interpolate bilinearly. Positions outside the image take the value of its border."""
    return np.asarray(cv2.remap(image, at[0], at[1], cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE))


def length(vectors: Float[np.ndarray, "2 ..."]) -> np.ndarray:
    """Return the length of each vector."""
    if vectors.dtype == np.float32 and vectors.flags.carray:
        lengths = np.empty(vectors.shape[1:], np.float32)
        matching_numba.vector_lengths(vectors.reshape(2, lengths.size), lengths.reshape(-1))
        return lengths
    return np.asarray(np.sqrt(vectors[0] * vectors[0] + vectors[1] * vectors[1]))


def transform(matrix: Float[np.ndarray, "rows 3"], points: Float32[np.ndarray, "2 ..."]) -> np.ndarray:
    """Multiply each point (x, y, 1) by a matrix. The result has one plane for each row of the matrix."""
    planes = np.empty((len(matrix), points[0].size), np.float32)
    flat = np.ascontiguousarray(points).reshape(2, points[0].size)
    matching_numba.transform_points(np.ascontiguousarray(matrix, np.float32), flat, planes)
    return planes.reshape(len(matrix), *points.shape[1:])


def dilate(region: Region, height: int, width: int | None = None) -> Region:
    """Dilate a mask with a rectangle, which is a square by default."""
    return np.asarray(cv2.dilate(region.view(np.uint8), np.ones((height, width or height), np.uint8)) > 0)


def close_gaps(region: Region, side: int) -> Region:
    """Fill the gaps of a mask that are narrower than a square."""
    return ~dilate(~dilate(region, side), side)


def fill_hull(points: np.ndarray, size: tuple[int, ...]) -> Region:
    """Draw the convex hull of some x and y (N, 2) into a mask of a height and width."""
    corners = cv2.convexHull(points.astype(np.int32, order="C"))
    return np.asarray(cv2.fillConvexPoly(np.zeros(size, np.uint8), corners, 1) > 0)
