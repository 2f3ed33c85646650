"""A reference for the flow of a fixed camera: a stationary background, and traffic with tracked corners."""

from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import MatchedClip

from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.sizes import reduced_size, resize

RATE = 10.0
"""Frames are skipped to get about this rate."""
PIXELS = 640 * 360
FRAMES = 4
CHANGED_LEVELS, TRAFFIC_LEVELS = 12, 35
"""The differences from the median image above which a pixel may be traffic, and is traffic."""


class View(NamedTuple):
    """Consecutive frames, with the reference for their last pair."""

    frames: list[Image]
    background: Mask
    traffic: MatchedClip

    def score(self, flow: Flow) -> dict[str, float]:
        return {
            "EPE of the background, px": np.linalg.norm(flow[self.background], axis=1).mean(),
            "EPE of the traffic, px": self.traffic.measure_errors(flow).mean(),
        }


def read_view(file: Path, last: int) -> View:
    """Read the frames that end with this one."""
    return to_view(file.stem, *read_video(file, 0, last + 30), last)


def to_view(name: str, images: list[Image], rate: float, last: int) -> View:
    """Return the view that ends with one of a video's frames. All frames give the background."""
    size = reduced_size(images[0].shape, PIXELS)
    step = max(round(rate / RATE), 1)
    frames = [resize(images[last - step * back], size) for back in reversed(range(FRAMES))]
    *grays, first, second = (
        cv2.cvtColor(resize(image, size), cv2.COLOR_RGB2GRAY) for image in (*images[::8], *frames[-2:])
    )
    empty = np.median(grays, axis=0)
    change1, change2 = (cv2.blur(np.abs(gray - empty), (5, 5)) for gray in (first, second))
    near_traffic = cv2.dilate(np.uint8(np.maximum(change1, change2) > CHANGED_LEVELS), np.ones((15, 15)))

    starts = cv2.goodFeaturesToTrack(first, 400, 0.01, 4, mask=np.uint8(change1 > TRAFFIC_LEVELS))[:, 0]
    ends = cv2.calcOpticalFlowPyrLK(first, second, starts, None, winSize=(9, 9))[0]
    returned = cv2.calcOpticalFlowPyrLK(second, first, ends, None, winSize=(9, 9))[0]
    is_kept = (np.hypot(*(returned - starts).T) < 0.2) & (np.hypot(*(ends - starts).T) > 1)
    return View(frames, near_traffic == 0, MatchedClip(name, frames, starts[is_kept], ends[is_kept]))
