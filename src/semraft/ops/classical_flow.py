"""Dense classical flow from OpenCV, and its variational refinement."""

from typing import Any, Literal

import cv2
import numpy as np

from semraft.sample import Flow, Image
from semraft.sample.geometry.derived import once_per_pair, to_gray
from semraft.sample.geometry.sizes import reduced_size, resize_flow, shrink

_SMOOTHNESS = 40.0
"""The weight of smoothness against brightness constancy in the variational refinement."""
_ROUGH_PIXELS = 20_000
"""The size of a rough flow, if that is between a third and a half of the images' sides."""


def opencv_flow(
    image1: Image, image2: Image, method: Literal["dis", "farneback"] = "dis", start: Flow | None = None
) -> Flow:
    """Compute the flow of two RGB images with OpenCV, in pixels, optionally from an initial flow.

    `dis` is Dense Inverse Search (Kroeger et al., ECCV 2016) with the preset medium. `farneback` is
    polynomial expansion (Farneback, SCIA 2003) with 5 pyramid levels and 15 px windows.
    """
    grays = to_gray(image1), to_gray(image2)
    if method == "dis":
        return dense_inverse_search(*grays, start)
    flow: Any = None if start is None else start.copy()
    flags = 0 if start is None else cv2.OPTFLOW_USE_INITIAL_FLOW
    flow = cv2.calcOpticalFlowFarneback(
        *grays, flow, pyr_scale=0.5, levels=5, winsize=15, iterations=3, poly_n=5, poly_sigma=1.2, flags=flags
    )
    return np.asarray(flow, dtype=np.float32)


def dense_inverse_search(
    gray1: np.ndarray, gray2: np.ndarray, start: Flow | None = None, *, is_rough: bool = False
) -> Flow:
    """Compute the flow of two uint8 gray images with DIS. A rough flow takes no `start`."""
    if is_rough:
        return resize_flow(search_roughly(gray1, gray2), gray1.shape)
    # OpenCV's annotations do not allow None as the initial flow.
    first: Any = None if start is None else start.copy()
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    return np.asarray(search.calc(gray1, gray2, first), np.float32)


def search_briefly(gray1: np.ndarray, gray2: np.ndarray, start: Flow) -> Flow:
    """Improve a flow of two gray images with few iterations of DIS, in a third of the usual time."""
    search = _create_brief_search(refinements=2)
    return np.asarray(search.calc(gray1, gray2, start.copy()), np.float32)


@once_per_pair
def search_roughly(gray1: np.ndarray, gray2: np.ndarray) -> np.ndarray:
    """Compute the flow of two reduced gray images with few iterations of DIS, and return it at that size."""
    search = _create_brief_search(refinements=3)
    search.setFinestScale(0)
    size = reduced_size(gray1.shape, np.clip(_ROUGH_PIXELS, gray1.size / 9, gray1.size / 4), 24)
    return np.asarray(search.calc(shrink(gray1, size), shrink(gray2, size), None), np.float32)


def search_residual(gray1: np.ndarray, warped: np.ndarray) -> Flow:
    """Compute the flow that is left after image 2 has been warped to image 1, with few iterations of DIS."""
    search = _create_brief_search(refinements=0)
    search.setFinestScale(1)
    search.setPatchStride(4)
    search.setGradientDescentIterations(8)
    return np.asarray(search.calc(gray1, warped, None), np.float32)


def _create_brief_search(refinements: int) -> Any:
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    search.setPatchStride(5)
    search.setGradientDescentIterations(12)
    search.setVariationalRefinementIterations(refinements)
    return search


def refine_variationally(
    image1: Image, image2: Image, flow: Flow, iterations: int = 5, smoothness: float = _SMOOTHNESS
) -> Flow:
    """Add subpixel detail to a flow with OpenCV's variational refinement (Brox et al., ECCV 2004)."""
    refinement = cv2.VariationalRefinement.create()
    refinement.setAlpha(smoothness)
    refinement.setFixedPointIterations(iterations)
    return np.asarray(refinement.calc(to_gray(image1), to_gray(image2), flow), np.float32)
