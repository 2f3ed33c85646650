"""The working sizes of images, and the resizing of images, flows and masks."""

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.sample.geometry.derived import once_per_frame

MIN_SIDE_PX = 64


def reduced_size(size: tuple[int, ...], max_pixels: float, min_side_px: int = MIN_SIDE_PX) -> tuple[int, int]:
    """Scale a height and width down to at most `max_pixels`, but no side below `min_side_px`."""
    scale = min(1.0, max((max_pixels / (size[0] * size[1])) ** 0.5, min_side_px / min(size[:2])))
    return round(size[0] * scale), round(size[1] * scale)


def limit_side(size: tuple[int, ...], max_side: int | None) -> tuple[int, ...]:
    """Return the height and width to which a limit on the longer side reduces an image."""
    if max_side is None:
        return size[:2]
    return reduced_size(size, min(size[:2]) * max_side**2 // max(size[:2]))


def scaling(old: tuple[int, ...], new: tuple[int, ...]) -> Float[np.ndarray, "3 3"]:
    """Return the map of pixel centers when an image is resized from one height and width to another."""
    x, y = new[1] / old[1], new[0] / old[0]
    return np.array([[x, 0, (x - 1) / 2], [0, y, (y - 1) / 2], [0, 0, 1]])


@once_per_frame
def resize(array: np.ndarray, size: tuple[int, ...]) -> np.ndarray:
    """Resize an image to a height and width, by averaging or by bilinear interpolation."""
    if array.shape[:2] == size[:2]:
        return array
    method = cv2.INTER_AREA if size[1] < array.shape[1] else cv2.INTER_LINEAR
    return np.asarray(cv2.resize(array, (size[1], size[0]), interpolation=method))


def interpolate(array: np.ndarray, size: tuple[int, ...]) -> np.ndarray:
    """Resize bilinearly, also to a smaller size. This is fast, and suits values that have no texture."""
    return array if array.shape[:2] == size[:2] else np.asarray(cv2.resize(array, (size[1], size[0])))


@once_per_frame
def shrink(image: np.ndarray, size: tuple[int, ...]) -> np.ndarray:
    """Reduce an image nearly as `resize` does, but faster: OpenCV averages quickly only over 2 x 2 pixels."""
    factor = round(image.shape[1] / size[1])
    if factor > 3:
        return shrink(shrink(image, (image.shape[0] // 2, image.shape[1] // 2)), size)
    return resize(image if factor < 2 else interpolate(image, (factor * size[0], factor * size[1])), size)


def scale_vectors(flow: Float32[np.ndarray, "_ _ 2"], size: tuple[int, ...]) -> Float32[np.ndarray, "_ _ 2"]:
    """Scale the vectors of a flow to the pixels of another height and width, but keep its grid."""
    return np.asarray(cv2.transform(flow, scaling(flow.shape, size)[:2, :2]))


def resize_flow(flow: Float32[np.ndarray, "_ _ 2"], size: tuple[int, ...]) -> Float32[np.ndarray, "_ _ 2"]:
    """Resize a flow to a height and width, and scale its vectors to the new pixels."""
    if flow.shape[:2] == size[:2]:
        return flow
    if size[1] > flow.shape[1]:  # The smaller of the two is scaled, which is faster.
        return interpolate(scale_vectors(flow, size), size)
    return np.asarray(cv2.transform(interpolate(flow, size), scaling(flow.shape, size)[:2, :2]))


def read_at(values: np.ndarray, size: tuple[int, ...], x: np.ndarray, y: np.ndarray) -> np.ndarray:
    """Return the values nearest to whole pixels of an image of this size, from a map on any grid."""
    rows, columns = values.shape[:2]
    return np.asarray(values[(2 * y + 1) * rows // (2 * size[0]), (2 * x + 1) * columns // (2 * size[1])])


def resize_mask(mask: np.ndarray, size: tuple[int, ...]) -> np.ndarray:
    """Resize a bool mask or an int32 map of ids to a height and width, without mixing values."""
    if mask.shape == size[:2]:
        return mask
    values = mask.view(np.uint8) if mask.dtype == bool else mask
    return cv2.resize(values, (size[1], size[0]), interpolation=cv2.INTER_NEAREST_EXACT).view(mask.dtype)
