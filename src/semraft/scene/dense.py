"""Dense classical flow from OpenCV, and its variational refinement."""

from typing import Any, Literal

import cv2
import numpy as np

from semraft.sample import Flow, Image

_SMOOTHNESS = 40.0
"""The weight of smoothness against brightness constancy in the variational refinement."""


def opencv_flow(
    image1: Image, image2: Image, method: Literal["dis", "farneback"] = "dis", start: Flow | None = None
) -> Flow:
    """Compute the flow of two RGB images with OpenCV, in pixels, optionally from an initial flow.

    `dis` is Dense Inverse Search (Kroeger et al., ECCV 2016) with the preset medium. `farneback` is
    polynomial expansion (Farneback, SCIA 2003) with 5 pyramid levels and 15 px windows.
    """
    gray1, gray2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    if method == "dis":
        return dense_inverse_search(gray1, gray2, start)
    first: Any = None if start is None else start.copy()
    flow = cv2.calcOpticalFlowFarneback(
        gray1,
        gray2,
        first,
        pyr_scale=0.5,
        levels=5,
        winsize=15,
        iterations=3,
        poly_n=5,
        poly_sigma=1.2,
        flags=0 if start is None else cv2.OPTFLOW_USE_INITIAL_FLOW,
    )
    return np.asarray(flow, dtype=np.float32)


def dense_inverse_search(
    gray1: np.ndarray, gray2: np.ndarray, start: Flow | None = None, *, is_rough: bool = False
) -> Flow:
    """Compute the flow of two uint8 gray images with DIS. A rough flow has fewer patches and iterations."""
    # OpenCV's annotations do not allow None as the initial flow.
    first: Any = None if start is None else start.copy()
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    if is_rough:
        search.setPatchStride(5)
        search.setGradientDescentIterations(12)
        search.setVariationalRefinementIterations(3)
    return np.asarray(search.calc(gray1, gray2, first), np.float32)


def refine_variationally(image1: Image, image2: Image, flow: Flow, iterations: int = 5) -> Flow:
    """Add subpixel detail to a flow with OpenCV's variational refinement (Brox et al., ECCV 2004)."""
    refinement = cv2.VariationalRefinement.create()
    refinement.setAlpha(_SMOOTHNESS)
    refinement.setFixedPointIterations(iterations)
    gray1, gray2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    return np.asarray(refinement.calc(gray1, gray2, flow), np.float32)
