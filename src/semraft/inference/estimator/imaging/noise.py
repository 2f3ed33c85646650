"""The noise of a camera by brightness and by scale, and its removal.

Noise is what the next frame does not repeat. Texture that is matched badly does not repeat either, but its
strength varies from place to place, whereas all places of one brightness have the same noise.
"""

from dataclasses import dataclass
from itertools import pairwise

import cv2
import numpy as np

from semraft.inference.estimator.imaging.patches import Patches, blur_patches
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import interpolate, shrink

SCALES_PX = 1, 2, 4, 8
"""Each band is the difference between two of these blurs. The first band starts from the image."""
BRIGHTNESSES = np.linspace(0, 255**0.5, 32) ** 2
"""The gray levels at which the noise is listed."""
GROUPS = 8
"""The patches are sorted into this many groups by their brightness."""
QUIET_FRAC = 0.2
"""The noise of a group is this quantile of what its patches do not repeat."""
BLANK_RATIO = 1.5
"""A patch shows only noise if its two finest bands stay below this multiple of the noise."""
FLOOR_RATIOS = 0.65, 0.8
"""No patch is much quieter than the noise. A group's quietest patches over its quiet ones show badly matched
texture up to the first ratio, and noise from the second."""
MIN_NOISE = 2.0
"""Weaker noise in the two finest bands, in standard levels, does not disturb the matching."""
STRONG_NOISE = 3.5
"""Such noise also disturbs texture, so at least half of its group counts."""
MAX_NOISE = 30.0
"""Still stronger noise is the content of the images."""
NOISY_FRACS = 0.2, 0.3
"""The fractions of patches that are disturbed by noise, at which its removal starts, and is complete."""
BLANK_FRACS = 0.5, 0.9
MARGINS = (1.2, 1.7), (0.8, 1.6), (0.5, 1.5), (0.0, 1.2)
"""Each band counts above this multiple of its noise, in groups with those fractions of blank patches. The
fewer are blank, the more the texture has inflated the measure of the coarse bands."""
GRAIN_RATIOS = 0.28, 0.34
"""The second band's noise over the first band's. Up to the first ratio, each pixel has its own noise."""
COARSE_LEVELS = 0.7, 1.2
"""The noise of the second band in gray levels, at which even such noise starts to count, and counts fully."""
COLOR_PX = 3
"""The blur of the colors, which only separate surfaces."""


@dataclass(frozen=True, slots=True)
class Noise:
    """The noise of a pair, or its running mean over a sequence."""

    limits: tuple[tuple[float, ...], ...]
    """For each scale and brightness, the standard deviation up to which a band is taken for noise."""
    noisy_frac: float
    """The fraction of the frame that noise disturbs."""

    @property
    def degree(self) -> float:
        """The degree, from 0 to 1, to which the noise is removed."""
        return float(np.interp(self.noisy_frac, NOISY_FRACS, (0, 1)))

    def moved_toward(self, other: Noise, rate: float) -> Noise:
        """Interpolate all values, from these at a rate of 0 to the others at 1."""
        limits = (1 - rate) * np.array(self.limits) + rate * np.array(other.limits)
        return Noise(
            tuple(map(tuple, limits.tolist())), (1 - rate) * self.noisy_frac + rate * other.noisy_frac
        )


def measure_noise(patches: Patches, gain: float) -> Noise:
    """Measure the noise of frames whose contrast will be multiplied by a gain."""
    brightness = patches.later.mean(axis=(1, 2))
    groups = np.argsort(brightness, kind="stable")[len(brightness) % GROUPS :].reshape(GROUPS, -1)
    present = _measure_bands(patches.later)[:, groups]
    unrepeated = np.minimum(_measure_bands(patches.later - patches.earlier)[:, groups] / 2**0.5, present)
    noise = np.quantile(unrepeated, QUIET_FRAC, axis=2)

    blank_fracs = (present[:2] < BLANK_RATIO * noise[:2, :, None]).all(axis=0).mean(axis=1)
    quietest, quiet = np.quantile(unrepeated[0], [0.05, 0.4], axis=1)
    has_floor = np.interp(quietest / (quiet + 1e-6), FLOOR_RATIOS, (0, 1))
    blank_fracs *= has_floor
    strength = gain * np.hypot(noise[0], noise[1])
    disturbed = np.maximum(blank_fracs * (strength > MIN_NOISE), has_floor * (strength > STRONG_NOISE) / 2)
    noisy_frac = np.mean(disturbed * (strength < MAX_NOISE))
    limits = noise * [np.interp(blank_fracs, BLANK_FRACS, margins) for margins in MARGINS]
    limits[1:] *= _rate_coarse_noise(noise[0], noise[1])
    listed = (np.interp(BRIGHTNESSES, brightness[groups].mean(axis=1), band) for band in limits)
    return Noise(tuple(tuple(band.tolist()) for band in listed), float(noisy_frac))


def _rate_coarse_noise(finest: np.ndarray, second: np.ndarray) -> float:
    """Return the degree to which the coarser bands need the filter, from the groups' noise in two bands.

    The matching averages weak, fine noise out of those bands, and needs the faint texture that they hold.
    """
    by_grain = np.interp(np.quantile(second / (finest + 1e-6), QUIET_FRAC), GRAIN_RATIOS, (0, 1))
    by_strength = np.interp(np.median(second), COARSE_LEVELS, (0, 1))
    return float(max(by_grain, by_strength))


def _measure_bands(patches: np.ndarray) -> np.ndarray:
    """Return the root mean square of each band in each patch."""
    blurred = [patches, *(blur_patches(patches, scale_px) for scale_px in SCALES_PX)]
    bands = (fine - coarse for fine, coarse in pairwise(blurred))
    return np.asarray(np.sqrt([np.einsum("nij,nij->n", band, band) / band[0].size for band in bands]))


def remove_noise(image: np.ndarray, noise: Noise) -> np.ndarray:
    """Apply a local Wiener filter to each band of an RGB image's brightness, and smooth its colors."""
    colors = _blur(image, COLOR_PX)
    gray = to_gray(image).astype(np.float32)
    blurred = [gray, *(_blur(gray, scale_px) for scale_px in SCALES_PX)]
    brightness = cv2.convertScaleAbs(blurred[-1])
    detail = blurred[-1] - to_gray(colors)
    for (fine, coarse), scale_px, limits in zip(pairwise(blurred), SCALES_PX, noise.limits, strict=True):
        band = fine - coarse
        variances = noise.degree * np.interp(np.arange(256), BRIGHTNESSES, limits) ** 2
        noise_frac = cv2.LUT(brightness, variances.astype(np.float32)) / (
            _blur(band * band, 2 + scale_px) + 1e-6
        )
        detail += band * np.maximum(1 - noise_frac, 0)
    return np.asarray(cv2.add(colors, cv2.merge([detail] * 3), dtype=cv2.CV_8U))


def _blur(image: np.ndarray, blur_px: int) -> np.ndarray:
    """Apply a Gaussian blur. A wide one is faster on a reduced image."""
    factor = (blur_px + 1) // 2
    small = shrink(image, (image.shape[0] // factor, image.shape[1] // factor))
    return interpolate(cv2.GaussianBlur(small, (0, 0), blur_px / factor), image.shape)
