"""The ground truth of real dashcam videos, on their roads, walls, sky and hoods.

`dashcams/planes.json` lists pairs of frames. Each has model-labelled polygons, with a homography that was
fitted to tracked corners and to the plane's markings. benchmarks/README.md describes the file.
"""

import json
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from semraft.sample import Flow, Mask

KINDS = "road", "wall", "sky", "hood"
OUTLIER_PX = 3.0
OUTLIER_FRAC = 0.1
"""This is twice KITTI's limit, because a fitted plane may be that far off."""


class Region(NamedTuple):
    """A polygon in the first frame, and the homography that moves it to the second frame."""

    kind: str
    polygon: np.ndarray
    homography: np.ndarray

    def ground_truth(self, size: tuple[int, ...]) -> tuple[Flow, Mask]:
        """Return the flow and the region's mask, for frames of this height and width."""
        valid = cv2.fillPoly(np.zeros(size[:2], np.uint8), [self.polygon], 1) > 0
        pixels = np.argwhere(valid)[None, :, ::-1].astype(np.float64)
        flow = np.zeros((*valid.shape, 2), np.float32)
        flow[valid] = (cv2.perspectiveTransform(pixels, self.homography) - pixels)[0]
        return flow, valid

    def score(self, flow: Flow) -> tuple[float, float]:
        """Return the outliers in percent and the endpoint error in pixels."""
        flow_gt, valid = self.ground_truth(flow.shape)
        errors_px = np.linalg.norm(flow[valid] - flow_gt[valid], axis=1)
        limits_px = np.maximum(OUTLIER_PX, OUTLIER_FRAC * np.linalg.norm(flow_gt[valid], axis=1))
        return 100 * float(np.mean(errors_px > limits_px)), float(errors_px.mean())


class PlanePair(NamedTuple):
    """The frames `frame` and `frame + 1` of a clip, and their regions."""

    clip: Path
    frame: int
    regions: list[Region]

    @property
    def name(self) -> str:
        return f"{self.clip.stem}-{self.frame}"


def read_pairs(data: Path, name: str = "planes") -> list[PlanePair]:
    """Read the pairs from the folder of real data. The file "vehicles" has the same form."""
    entries = json.loads((data / f"dashcams/{name}.json").read_text("utf-8"))
    return [
        PlanePair(data / entry["clip"], entry["frame"], list(map(_read_region, entry["regions"])))
        for entry in entries
    ]


def _read_region(entry: dict) -> Region:
    return Region(entry["kind"], np.int32(entry["polygon"]), np.float64(entry["homography"]))
