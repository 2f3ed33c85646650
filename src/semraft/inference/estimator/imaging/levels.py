"""The contrast, the noise and the compression of a frame, and its conversion to standard gray levels.

The thresholds of the matching assume a well-exposed image. Its gray levels are called standard levels.
"""

from dataclasses import dataclass, replace

import cv2
import numpy as np

from semraft.inference.estimator.imaging.copying import BLOCK_PX
from semraft.inference.estimator.imaging.noise import Noise
from semraft.sample.geometry.derived import once_per_frame

BLACK, WHITE = 8.0, 248.0
"""The standard levels of a frame's black and white."""
MIN_GAIN, FULL_GAIN, MAX_GAIN = 1.7, 2.1, 8.0
"""A frame that lacks less than the first factor stays as it is. From the second on, it gets all it lacks."""
OUTER_GAIN = 0.4
"""The levels beyond the ground's range, as in the sky or on a dark car, keep at least this gain."""
SCENE_ROWS, GROUND_ROWS = (0.1, 0.78), (0.5, 0.88)
"""The parts of the height that give the black and the ground's white. They omit text and a dark hood."""
BANDING_GAIN = 2.5
BANDING_PX = 0.6
"""A higher gain turns the steps between the levels into edges, which this blur removes."""
ERASED_GRAIN = 0.22
"""Rounding alone gives a grain of 0.29 levels, so a block with less has been smoothed by an encoder."""
MIN_BLOCK_STD = 0.6
"""A flatter block has no grain from rounding either."""
ERASED_FRACS = 0.025, 0.08
"""The fractions of such blocks at which the compression is rated 0 and 1."""
MIN_COPYING = 0.6
"""Still images reach this fraction of the evidence that proves a video."""
FOLLOWING_RATE = 0.1
"""The weight of each new frame in the mean levels of a sequence."""
COMPARED_RATE = 0.25
"""The same for the noise and the copying, which only some pairs measure."""
_MAX_STRIPS = 20
_MIN_BLOCKS = 20


@dataclass(frozen=True, slots=True)
class Levels:
    """What a frame's gray levels look like. The default describes a standard frame."""

    black: float = BLACK
    white: float = WHITE
    ground_white: float = WHITE
    """The white of the frame's lower half."""
    compression: float = 0.0
    """The degree, from 0 to 1, to which an encoder has replaced the faint texture."""
    darkest: float = BLACK
    """The level of the darkest small things, which may lie below `black`."""
    copying: float | None = None
    """The result of `rate_copying`, or None if no compressed frames were compared."""
    sensor_noise: Noise | None = None
    """It is None if the frames were not compared."""
    pairs: int = 1
    """The number of pairs of a sequence that these levels have followed."""

    @property
    def noisiness(self) -> float:
        """The degree, from 0 to 1, to which noise must be removed."""
        return 0.0 if self.sensor_noise is None else self.sensor_noise.degree

    @property
    def copied_texture(self) -> float:
        """The degree, from 0 to 1, to which an encoder has copied faint texture from the preceding frame."""
        if self.copying is None:
            return self.compression
        return self.compression * float(np.interp(self.copying, (MIN_COPYING, 1), (0, 1)))

    @property
    def gain(self) -> float:
        """The factor on the contrast of the ground."""
        room = (
            WHITE - BLACK - OUTER_GAIN * (self.white - self.ground_white + max(self.black - self.darkest, 0))
        )
        lacking = room / max(self.ground_white - self.black, 1)
        return float(np.interp(lacking, (MIN_GAIN, FULL_GAIN, MAX_GAIN), (1, FULL_GAIN, MAX_GAIN)))

    @property
    def artifact_gain(self) -> float:
        """The factor by which the gain has raised the gradients that compression can cause."""
        return 1 + self.compression * (self.gain - 1)

    def covering(self, other: Levels) -> Levels:
        """Widen the range, so that no gain clips the other frame."""
        return replace(
            self,
            darkest=min(self.darkest, other.darkest),
            black=min(self.black, other.black),
            white=max(self.white, other.white),
            ground_white=max(self.ground_white, other.ground_white),
        )

    def moved_toward(self, other: Levels, rate: float) -> Levels:
        """Interpolate the range and the compression, from these at a rate of 0 to the others at 1."""
        names = "black", "white", "ground_white", "compression", "darkest"
        moved = {
            name: getattr(self, name) + rate * (getattr(other, name) - getattr(self, name)) for name in names
        }
        return replace(self, **moved)

    def followed_by(self, other: Levels) -> Levels:
        """Add a pair to the running mean of a sequence. Only a wider range is followed at once."""
        mean = replace(self.moved_toward(other, FOLLOWING_RATE).covering(other), pairs=self.pairs + 1)
        rate = max(COMPARED_RATE, 1 / mean.pairs)
        if (noise := other.sensor_noise) is not None:
            mean = replace(mean, sensor_noise=(self.sensor_noise or noise).moved_toward(noise, rate))
        if other.copying is not None:
            before = other.copying if self.copying is None else self.copying
            mean = replace(mean, copying=before + rate * (other.copying - before))
        return mean

    def without_amplified_artifacts(self) -> Levels:
        """Give up the gain to the degree of the compression, for tests that rely on the faintest texture."""
        return self.moved_toward(Levels(), self.compression)


def measure_levels(gray: np.ndarray) -> Levels:
    """Measure a uint8 gray image that has no black bars, and that has not been resampled."""
    step = max(round((gray.size / 20_000) ** 0.5), 1)
    thumbnail = gray[::step, ::step]
    darkest, white = _percentiles(thumbnail, 0.1, 99.9)
    if min(thumbnail.shape) < 2 * BLOCK_PX or white == darkest:
        return Levels()
    scene, ground = (
        thumbnail[int(top * len(thumbnail)) : int(end * len(thumbnail))]
        for top, end in (SCENE_ROWS, GROUND_ROWS)
    )
    black = float(np.clip(_percentiles(scene, 1)[0], darkest, white))
    ground_white = float(np.clip(_percentiles(ground, 99)[0], black, white))
    levels = Levels(black, white, ground_white, darkest=darkest)
    mean, std, grain = _describe_blocks(gray[len(gray) // 2 :])
    grain = grain[(std > MIN_BLOCK_STD) & (mean < ground_white - 2)]  # Clipping removes the grain too.
    if len(grain) < _MIN_BLOCKS:
        return levels
    compression = np.interp(np.mean(grain < ERASED_GRAIN), ERASED_FRACS, (0, 1))
    return replace(levels, compression=float(compression))


def _percentiles(gray: np.ndarray, *percents: float) -> list[float]:
    """Return what `numpy.percentile` does for a uint8 image, several times faster."""
    counts = np.bincount(gray.ravel()).cumsum()
    ranks, fractions = np.divmod(np.divide(percents, 100) * (gray.size - 1), 1)
    lower, upper = np.searchsorted(counts, [ranks, np.minimum(ranks + 1, gray.size - 1)], "right")
    return list((lower + fractions * (upper - lower)).tolist())


def _describe_blocks(gray: np.ndarray) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return the mean, the standard deviation and the grain (Immerkaer, 1996) of some strips of blocks."""
    rows, columns = (side // BLOCK_PX for side in gray.shape)
    tops = BLOCK_PX * np.arange(0, rows, -(-rows // _MAX_STRIPS))
    with_margins = (tops[:, None] + np.arange(-1, BLOCK_PX + 1)).clip(0, len(gray) - 1)
    values = gray[with_margins.ravel(), : columns * BLOCK_PX].astype(np.float32)
    curvature = np.array([1, -2, 1], np.float32)
    detail = cv2.sepFilter2D(values, -1, curvature / 6, curvature)
    weights = np.full(BLOCK_PX, 1 / BLOCK_PX, np.float32)

    def average(strips: np.ndarray) -> np.ndarray:
        lines = weights @ strips.reshape(*with_margins.shape, -1)[:, 1:-1]
        return np.asarray(lines.reshape(-1, BLOCK_PX) @ weights)

    mean = average(values)
    return mean, np.sqrt(np.abs(average(values * values) - mean * mean)), np.sqrt(average(detail * detail))


def standardize(image: np.ndarray, levels: Levels) -> np.ndarray:
    """Convert a uint8 image to standard levels. A well-lit image is returned as it is."""
    # The values are rounded, so that the two pairs of a frame can mostly share its conversion.
    if levels.gain > 1:
        knots = levels.darkest - 8, levels.black - 2, levels.ground_white + 2, levels.white + 8
        gain = 1.05 ** int(np.log(levels.gain) / np.log(1.05))
        image = _stretch(image, tuple(4 * round(level / 4) for level in knots), gain)
    return _blur(image, BANDING_PX) if levels.gain > BANDING_GAIN else image


@once_per_frame
def _stretch(image: np.ndarray, knots: tuple[int, ...], gain: float) -> np.ndarray:
    """Apply the gain between the two inner knots, and fit the outer levels into the remaining range."""
    darkest, black, ground_white, white = knots
    toe = OUTER_GAIN * (black - darkest)
    knee = min(toe + gain * (ground_white - black), 255 - OUTER_GAIN * (white - ground_white))
    top = min(knee + gain * (white - ground_white), 255)
    return cv2.LUT(image, np.interp(np.arange(256), knots, (0, toe, knee, top)).round().astype(np.uint8))


@once_per_frame
def _blur(image: np.ndarray, blur_px: float) -> np.ndarray:
    return cv2.GaussianBlur(image, (0, 0), blur_px)
