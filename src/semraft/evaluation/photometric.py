"""Photometric error, which scores a flow on image pairs that have no ground truth."""

import cv2
import numpy as np

from semraft.ops.warp import match_positions
from semraft.sample import Flow, Image


def photometric_error(image1: Image, image2: Image, flow: Flow) -> float:
    """Return the mean absolute difference between image 1 and image 2 warped by the flow, from 0 to 255.

    A pixel that leaves the image is compared with the nearest border pixel, so a flow cannot lower its error
    by pointing outside. A flow that is not finite has an infinite error.
    """
    if not np.isfinite(flow).all():
        return float("inf")
    height, width = flow.shape[:2]
    x, y = match_positions(flow.astype(np.float32))
    warped = cv2.remap(
        image2.astype(np.float32), x.clip(0, width - 1), y.clip(0, height - 1), cv2.INTER_LINEAR
    )
    return float(np.abs(warped - image1).mean(dtype=np.float64))
