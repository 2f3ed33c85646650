"""Film a synthetic drive with a dashcam, and learn the camera from it."""

from functools import cache
from itertools import pairwise

from benchmarks.tools.footage import Dashcam, Footage, Motion, drive

from semraft.video.drive.camera.follower import CameraFollower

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


def observe(frames, learner=None, rate=20):
    learner = learner or CameraFollower()
    return [learner.observe(*images, True, 1 / rate) for images in pairwise(frames)]
