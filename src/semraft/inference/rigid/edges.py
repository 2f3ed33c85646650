"""Alignment of motion boundaries with the edges of the image."""

import cv2
import numpy as np

from semraft.inference.rigid.matching import Region, dilate, length
from semraft.inference.rigid.selection import DIFFERENT_PX
from semraft.kernels.cpu import scene_numba
from semraft.sample import Flow, Image

RADIUS_PX = 10
COLOR_LEVELS = 8.0
"""The mean color difference at which a neighbor's weight falls to 1/e."""
BAND_PX = 9
"""The width of the band around a flow edge in which the flow may change."""


def sharpen_edges(image: Image, flow: Flow, where: Region) -> Flow:
    """Align flow edges with image edges using a color-weighted median (Sun et al., CVPR 2010).

    Matching compares neighborhoods, so a foreground object, especially a thin pole, spreads its flow over a
    few pixels of the background on each side. Only the pixels in `where` are changed.
    """
    speed = length(flow.transpose(2, 0, 1))
    small, large = (np.ones((side, side), np.uint8) for side in (3, 2 * RADIUS_PX + 1))
    edges = cv2.morphologyEx(speed, cv2.MORPH_GRADIENT, small) > DIFFERENT_PX
    rows, columns = np.nonzero(dilate(edges, BAND_PX) & where)
    weights = np.exp(-np.arange(3 * 256, dtype=np.float32) / np.float32(3 * COLOR_LEVELS)) + np.float32(1e-20)
    sharpened, low, high = flow.copy(), cv2.erode(speed, large), cv2.dilate(speed, large)
    scene_numba.guided_median(flow, speed, low, high, image, weights, rows, columns, RADIUS_PX, sharpened)
    return sharpened
