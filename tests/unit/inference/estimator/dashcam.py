"""Film a synthetic drive with a dashcam, and learn the camera from it."""

from functools import cache
from itertools import pairwise

import cv2
import numpy as np
from benchmarks.tools.footage import Dashcam, Footage, Motion, drive

from semraft.inference.estimator.camera.follower import CameraFollower

SIZE = (180, 320)
DASHCAM = Dashcam(hood=True, reflections=0.15, text=True, bars=True, quality=70)
FOOTAGE = {
    "flat": Footage(flat_asphalt=True, dashcam=DASHCAM),
    "turning": Footage(motion=Motion(speed=8.0, turn_rate=0.25)),
    "rear": Footage(motion=Motion(yaw_deg=180.0), condition="night"),
    "standing": Footage(motion=Motion(speed=0.0), dashcam=DASHCAM),
}


@cache
def film(kind):
    street, frames = (1, 18) if kind == "flat" else (4, 7)
    pairs = list(drive(1, street, SIZE, "val", frames=frames, footage=FOOTAGE[kind]))
    return pairs, [pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)]


def dark_road(travelled, truck_x=None):
    """Draw a dashed and a solid line in the headlights. Lengths are in camera heights."""
    y, x = np.indices(SIZE) - np.array([80, 170])[:, None, None]
    aside, ahead = x / y.clip(0.5), 190 / y.clip(0.5)
    marks = (np.abs(aside - 1.3) < 0.06) | ((np.abs(aside + 1.2) < 0.06) & ((ahead + travelled) % 4 < 1.5))
    gray = 4 + np.exp(-ahead / 6) * (y > 0) * (40 + 150 * marks)
    if truck_x is not None:
        gray[60:130, truck_x : truck_x + 90] = 60
    return cv2.cvtColor(cv2.GaussianBlur(gray, (0, 0), 0.8).astype(np.uint8), cv2.COLOR_GRAY2RGB)


def observe(frames, learner=None, rate=20):
    learner = learner or CameraFollower()
    return [learner.observe(*images, True, 1 / rate) for images in pairwise(frames)]
