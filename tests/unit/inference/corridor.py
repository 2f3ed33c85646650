"""A drive between two walls with upright panels, whose frames can show a lens."""

from functools import cache

import cv2
import numpy as np
from benchmarks.tools.conditions import MatchedClip, simulate

SIZE = 192, 448
STEP_M = 0.5


@cache
def corridor(condition="clean", frames=2):
    offsets = np.dstack(np.meshgrid(*(np.arange(3 * side) - (3 * side - 1) / 2 for side in SIZE[::-1]))) / 3
    right, down = np.moveaxis(offsets / 260, 2, 0)
    wall_m = np.minimum(5 / abs(right), 60)
    depth_m = np.minimum(wall_m, 1.5 / down.clip(1e-6))
    rng = np.random.default_rng(0)
    grain = sum(cv2.GaussianBlur(rng.normal(0, 45 * blur, (512, 512)), (0, 0), blur) for blur in (1.5, 4))
    images = []
    for number in range(frames):
        along_m = depth_m + STEP_M * number * (depth_m < 60)
        places = np.float32(np.dstack([14 * along_m, 24 * (right + down) * depth_m]))
        texture = cv2.remap(grain, places, None, cv2.INTER_LINEAR, None, cv2.BORDER_WRAP)
        panels = np.where(np.sin(3 * along_m + np.sin(along_m)) > 0, 215, 40)
        gray = texture + np.where(depth_m < wall_m, 110, panels)
        gray = cv2.resize(gray, SIZE[::-1], interpolation=cv2.INTER_AREA) + rng.normal(0, 1, SIZE)
        images.append(np.dstack([gray.clip(0, 255).astype(np.uint8)] * 3))
    flow = (offsets * (STEP_M / (depth_m - STEP_M))[..., None])[1::3, 1::3]
    return simulate(MatchedClip.from_flow("", images, flow, np.ones(SIZE, bool)), condition)
