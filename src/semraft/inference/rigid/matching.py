"""The cost of matching pixels between two images."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float, Float32

from semraft.sample import Image

Positions = Float32[np.ndarray, "2 _ _"]
"""The x and y coordinates of a grid of points, in pixels."""
Map = Float32[np.ndarray, "_ _"]
"""A scalar value for each point of a grid."""
Region = Bool[np.ndarray, "_ _"]
"""A boolean mask over the points of a grid."""
Features = Float32[np.ndarray, "_ _ 3"]
"""The locally normalized brightness and its gradients in x and y."""
Box = tuple[slice, slice]
"""The rows and columns of a part of an image."""

EVERYWHERE: Box = slice(None), slice(None)
NEUTRAL_COST = 0.45
"""A cost between a good match (about 0.2) and a random one (about 0.7).

It is the threshold for a good match, and the cost of a match outside the image.
"""
SLOPE_GAIN = 4
"""The scale of the gradient features, which gives them about the same range as the brightness."""
_NOISE = 4
"""Gray levels that are added to the local contrast, so that noise in flat regions is not amplified."""


class ImagePair(NamedTuple):
    """An image pair with its precomputed matching features."""

    image1: Image
    grays: tuple[Map, Map]
    features: tuple[Features, Features]
    pixels: Positions
    """The position of each pixel."""

    @property
    def size(self) -> tuple[int, ...]:
        """Height and width."""
        return self.image1.shape[:2]

    def cost(self, ends: Positions, box: Box = EVERYWHERE) -> Map:
        """Compute the cost (0 to 1) of matching each pixel in `box` with its endpoint in image 2."""
        cost = feature_distance(self.features[0][box], sample(self.features[1], ends))
        cost[~is_inside(ends, self.size)] = NEUTRAL_COST
        return cost


def prepare_pair(image1: Image, image2: Image) -> ImagePair:
    """Compute the features of two RGB images."""
    gray1, gray2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype(np.float32) for image in (image1, image2))
    features = contrast_features(gray1, 0.8, 9), contrast_features(gray2, 0.8, 9)
    pixels = np.indices(gray1.shape, np.float32)[::-1].copy()
    return ImagePair(image1, (gray1, gray2), features, pixels)


def contrast_features(gray: Map, blur_px: float, window_px: int, step_px: int = 1) -> Features:
    """Compute features that do not depend on exposure and shadows.

    Args:
        gray: Gray levels, 0 to 255.
        blur_px: Standard deviation of the blur that is applied first.
        window_px: Side of the neighborhood whose mean and contrast are removed.
        step_px: The distance over which gradients are measured.
    """
    window = window_px, window_px
    smooth = cv2.GaussianBlur(gray, (0, 0), blur_px)
    mean = cv2.blur(smooth, window)
    variance = cv2.blur(smooth * smooth, window) - mean * mean
    relative = (smooth - mean) / (np.sqrt(np.abs(variance)) + _NOISE)
    derivative, average = np.zeros((2, 2 * step_px + 1), np.float32)
    derivative[[0, -1]] = -SLOPE_GAIN / 2, SLOPE_GAIN / 2
    average[[0, step_px, -1]] = 0.25, 0.5, 0.25
    slope_x = cv2.sepFilter2D(relative, -1, derivative, average)
    slope_y = cv2.sepFilter2D(relative, -1, average, derivative)
    return np.asarray(cv2.merge([relative, slope_x, slope_y]))


def feature_distance(one: Features, other: Features) -> Map:
    """Return the mean absolute difference of the three features, limited to 1."""
    return np.minimum(cv2.transform(cv2.absdiff(one, other), np.full((1, 3), 1 / 3, np.float32)), 1)


def local_mean(values: Map, side_px: int) -> Map:
    """Apply a box filter, which averages over a square window around each pixel."""
    return np.asarray(cv2.blur(values, (side_px, side_px)))


def sample(features: Features, at: Positions) -> Features:
    """Interpolate bilinearly. Positions outside the image take the value of its border."""
    return np.asarray(cv2.remap(features, at[0], at[1], cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE))


def is_inside(at: Float[np.ndarray, "2 ..."], size: tuple[int, ...], margin_px: int = 0) -> np.ndarray:
    """Return True for the positions that lie at least `margin_px` inside an image of this size."""
    x, y = at
    right, bottom = size[1] - 1 - margin_px, size[0] - 1 - margin_px
    return np.asarray((x >= margin_px) & (y >= margin_px) & (x <= right) & (y <= bottom))


def length(vectors: Float[np.ndarray, "2 ..."]) -> np.ndarray:
    """Return the length of each vector."""
    return np.asarray(np.sqrt(vectors[0] * vectors[0] + vectors[1] * vectors[1]))


def transform(matrix: Float[np.ndarray, "rows 3"], points: Float32[np.ndarray, "2 ..."]) -> np.ndarray:
    """Multiply each point (x, y, 1) by a matrix. The result has one plane for each row of the matrix."""
    return np.stack([a * points[0] + b * points[1] + c for a, b, c in matrix.astype(np.float32)])


def dilate(region: Region, side_px: int) -> Region:
    """Dilate a mask with a square structuring element."""
    return np.asarray(cv2.dilate(region.astype(np.uint8), np.ones((side_px, side_px), np.uint8)) > 0)
