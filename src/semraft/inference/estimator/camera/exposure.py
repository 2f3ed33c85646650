"""The running means of a drive's frames, in which only what is fixed to the camera stays sharp."""

from dataclasses import dataclass

import cv2
import numpy as np

from semraft.inference.estimator.camera.road import road_homography
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.scene.correspondence.matching import (
    Gray,
    Map,
    Positions,
    Region,
    local_mean,
    sample,
)

MEMORY_FRAMES = 75
"""The means cover about this many frames of driving."""
RECENT_FRAMES = 5
"""The number of frames in the short-term mean, which tracks reflections and changes of the light."""
EDGE_NOISE = 0.7
"""The gradient in gray levels per pixel below which an edge is too faint to count as persistent."""
MIN_PERSISTENCE = 0.25
"""On the outline of a fixed part, the mean image keeps this fraction of the squared gradient."""
CHANCE = 1.4
"""This number, divided by the number of frames, is added to that fraction."""
MIN_FRAMES = 10
"""The number of frames before text is searched for. It also applies to the hood if no road is known."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """The running means over the frames in which the camera drove, like a photograph with a long exposure."""

    gray: Map
    recent: Map
    """The mean of the last few frames, which follows reflections as the light changes."""
    squares: Map
    gradients: Map
    """The mean squared length of the gradient."""
    recent_gradients: Map
    """The same mean of the last few frames."""
    agreement: Map
    """The mean product of the images' detail under the road's motion. It is positive where the road shows."""
    frames: int


def expose(before: Exposure | None, gray: Gray) -> Exposure:
    """Add a frame to the means."""
    image = gray.astype(np.float32)
    x, y = gradient(image)
    energy = x * x + y * y
    if before is None:
        return Exposure(image, image, image * image, energy, energy, np.zeros_like(image), 1)
    frames = before.frames + 1
    pairs = ((before.gray, image), (before.squares, image * image), (before.gradients, energy))
    mean, squares, gradients = (_blend(old, new, frames) for old, new in pairs)
    recent = _blend(before.recent, image, min(frames, RECENT_FRAMES))
    recent_gradients = _blend(before.recent_gradients, energy, min(frames, RECENT_FRAMES))
    return Exposure(mean, recent, squares, gradients, recent_gradients, before.agreement, frames)


def warp_exposure(exposure: Exposure, sources: Positions) -> Exposure:
    """Resample the means. That blurs the mean image, so the squares keep only their excess over it."""
    gray = sample(exposure.gray, sources)
    old_kept, new_kept = (np.square(gradient(image)).sum(axis=0) for image in (exposure.gray, gray))
    return Exposure(
        gray=gray,
        recent=sample(exposure.recent, sources),
        squares=gray**2 + sample(exposure.squares - exposure.gray**2, sources),
        gradients=new_kept + sample(exposure.gradients - old_kept, sources),
        recent_gradients=sample(exposure.recent_gradients, sources),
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


def gradient(image: Map) -> tuple[Map, Map]:
    """Return the derivatives along x and y, in gray levels per pixel."""
    return cv2.Sobel(image, cv2.CV_32F, 1, 0, scale=1 / 8), cv2.Sobel(image, cv2.CV_32F, 0, 1, scale=1 / 8)


def needed_persistence(frames: int) -> np.float32:
    """Return the fraction of an outline's squared gradient that a mean of this many frames must keep."""
    # The mean of few frames keeps much of any texture by chance.
    return np.float32(MIN_PERSISTENCE + CHANCE / min(frames, MEMORY_FRAMES))


def is_across(x: Map, y: Map, along: tuple[Map, Map]) -> Region:
    """Find the edges that cross the flow. Lane markings and curbs persist as well, but they run along it."""
    along_x, along_y = along
    return np.asarray(16 * np.square(x * along_x + y * along_y) > (x * x + y * y) * (along_x**2 + along_y**2))
