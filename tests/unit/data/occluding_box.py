"""A pair whose occlusion is known exactly."""

import cv2
import numpy as np

from semraft.sample import FlowSample

SIZE = (80, 112)


def moving_box(is_behind: bool = False) -> FlowSample:
    """A box moves 6 px to the right, in front of a wall or behind it. Only the colors tell which."""
    noise = np.random.default_rng(0).integers(0, 256, (*SIZE, 3), np.uint8)
    image1 = cv2.blur(noise, (3, 3))
    image2 = image1.copy()
    image2[20:50, 36:66] = image1[20:50, 30:60]
    flow = np.zeros((*SIZE, 2), np.float32)
    flow[20:50, 30:60, 0] = 6
    occluded = np.zeros(SIZE, bool)
    occluded[20:50, slice(54, 60) if is_behind else slice(60, 66)] = True
    if is_behind:
        image2[:, 60:] = image1[:, 60:]
    arrays = {"image1": image1, "image2": image2, "flow": flow, "occluded1": occluded}
    return FlowSample(id="box", scene="box", dataset="boxes", valid=np.ones(SIZE, bool), **arrays)
