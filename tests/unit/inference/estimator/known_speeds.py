"""Film a synthetic drive at known speeds, and follow it."""

from functools import cache
from itertools import pairwise

import numpy as np
from benchmarks.tools.footage import Dashcam, Footage, Motion, drive

from semraft.data.frames import FramePair
from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.follower import CameraFollower

FOOTAGE = {
    "turn": Footage(motion=Motion(speed=8.0, turn_rate=0.3), frames_per_s=10.0),
    "stop": Footage(motion=Motion(speed=4.0, acceleration=-4.0), frames_per_s=10.0),
    "hill": Footage(motion=Motion(slope=0.06), frames_per_s=10.0),
    "drops": Footage(
        motion=Motion(speed=25.0),
        flat_asphalt=True,
        plain_sky=True,
        condition="fog",
        dashcam=Dashcam(drops=500),
    ),
}
DISTANCES_M = np.linspace(0, 6, 601)


@cache
def film(kind):
    pairs = list(drive(1, 4, (180, 320), "val", frames=15, footage=FOOTAGE[kind]))
    return pairs, [pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)]


def follow(frames, rate, intrinsics=None, height_m=1.3):
    pairs = [FramePair("", *images, duration_s=rate and 1 / rate) for images in pairwise(frames)]
    learner = CameraFollower(intrinsics=intrinsics, height_m=height_m)
    learner.warm_up(pairs)
    return [learner.observe(pair.image1, pair.image2, True, pair.duration_s) for pair in pairs]


def follow_film(kind, frames=None, rate=10):
    pairs, own = film(kind)
    return follow(frames or own, rate, pairs[0].intrinsics, 1 / np.linalg.norm(pairs[0].road_plane))


def believe(speeds_m_s, belief=None):
    belief = belief or speed.Belief()
    for value in speeds_m_s:
        peak = 0 * DISTANCES_M if value is None else 5 * np.exp(-200 * (30 * DISTANCES_M / value - 1) ** 2)
        belief = speed.update(speed.predict(belief, 1 / 30, 0.0, None), DISTANCES_M, peak)
    return belief
