"""The levels and the noise of a pair's picture, which lies between its black bars."""

from dataclasses import replace

import numpy as np

from semraft.inference.estimator.imaging.copying import rate_copying
from semraft.inference.estimator.imaging.levels import Levels, measure_levels
from semraft.inference.estimator.imaging.noise import Noise, measure_noise, remove_noise
from semraft.inference.estimator.imaging.patches import match_patches
from semraft.sample import Image
from semraft.sample.geometry.bars import MIN_PICTURE_PX, find_picture
from semraft.sample.geometry.derived import once_per_frame, once_per_pair, to_gray


@once_per_pair
def measure_picture(image1: Image, image2: Image) -> Levels:
    """Measure the levels of two consecutive images, including what only their comparison shows."""
    levels = measure_apart(image1, image2)
    picture = find_picture(image1, image2)
    gray1, gray2 = (to_gray(image)[picture] for image in (image1, image2))
    if min(gray1.shape) < MIN_PICTURE_PX or np.array_equal(gray1, gray2):
        return levels
    patches = match_patches(gray1, gray2)
    if levels.compression:
        levels = replace(levels, copying=rate_copying(patches, gray2))
    return replace(levels, sensor_noise=measure_noise(patches, levels.gain))


@once_per_pair
def measure_apart(image1: Image, image2: Image) -> Levels:
    """Measure the range and the compression of two images."""
    ranges = [(part.start, part.stop) for part in find_picture(image1, image2)]
    first, second = (_measure_frame(image, *ranges).item() for image in (image1, image2))
    mean: Levels = first.moved_toward(second, 0.5)
    return mean.covering(first).covering(second)


@once_per_frame
def _measure_frame(image: Image, rows: tuple[int, int], columns: tuple[int, int]) -> np.ndarray:
    """Return the levels in an array, which the frame's two pairs can share."""
    return np.array([measure_levels(to_gray(image)[slice(*rows), slice(*columns)])])


def denoise_pair(image1: Image, image2: Image, levels: Levels) -> tuple[Image, Image]:
    """Remove the noise of two images. Clean images are returned as they are."""
    if levels.sensor_noise is None or not levels.noisiness:
        return image1, image2
    ranges = [(part.start, part.stop) for part in find_picture(image1, image2)]
    first, second = (_denoise_frame(image, levels.sensor_noise, *ranges) for image in (image1, image2))
    return first, second


@once_per_frame
def _denoise_frame(image: Image, noise: Noise, rows: tuple[int, int], columns: tuple[int, int]) -> np.ndarray:
    picture = slice(*rows), slice(*columns)
    denoised = image.copy()
    denoised[picture] = remove_noise(denoised[picture], noise)
    return denoised
