"""Occlusion from two frames and their dense ground-truth forward flow, on NumPy arrays.

A color error is the sum of the absolute differences of red, green and blue, from 0 to 765. Pixels are named
by their indices in the flattened image.
"""

import cv2
import numpy as np
from jaxtyping import Bool, Float32, Int32

from semraft.ops.kernels.cpu import collisions_numba
from semraft.sample.samples import Flow, Image, Mask

type Pixels = Int32[np.ndarray, " N"]

FITTED_PIXELS = 1000
"""The approximate number of pixels from which the color change between the frames is estimated."""
NOISE = 4.0
"""Color errors of this size are too small to decide between two rivals."""
OWN_VOTE = 0.3
"""The weight of a pixel's vote, relative to the mean vote of its overlap. Votes range from -1 to 1."""
TIE = 0.1
"""Below this lead, both rivals count as covered, because a wrong match harms a loss more than a lost one."""
MISMATCH_FLOOR = 20.0
MISMATCH_FACTOR = 8.0
"""A mismatch is a color error above the floor plus this multiple of the median plus the local contrast."""
MIN_REGION_PX = 48
"""The minimum area of a region that is covered without a rival."""
MIN_TEXTURE = 3.0
"""The mean local contrast, in gray levels, above which a region cannot have become a single color."""


def derive_occlusion(
    image1: Image, image2: Image, flow: Flow, valid: Mask, may_be_erased: bool = False
) -> Mask:
    """Find the valid pixels of frame 1 that are covered in frame 2 or leave it.

    `semraft.losses.occlusion_from_flow` describes the method. Invalid pixels are never marked, and their flow
    has no effect.

    Args:
        may_be_erased: Also search frame 2 for boxes that an augmentation has filled with one color.
    """
    image1, image2, flow, valid = (
        np.require(array, None, ("C", "W")) for array in (image1, image2, flow, valid)
    )
    places, last, earlier, contested = collisions_numba.land(flow, valid)
    inside = places.reshape(valid.shape) >= 0
    if not inside.any():
        return valid.copy()
    contrast = _contrast(image1)
    covered = _painted_over(image2, contrast, places) if may_be_erased else np.zeros_like(valid)
    image1, median_error = _match_colors(image1, image2, flow, inside & ~covered)

    # Two surfaces can overlap between the places at which both arrive, so the search includes the neighbors.
    near = cv2.dilate(contested.reshape(valid.shape), np.ones((5, 5), np.uint8))
    pixels = collisions_numba.select(places, near.ravel())
    errors = _errors(image1, image2, flow, pixels)
    rivals = collisions_numba.find_rivals(flow, valid, pixels, errors, last, earlier)[pixels]
    covered.flat[_losers(flow, pixels, errors, rivals)] = True

    tolerance = MISMATCH_FLOOR + MISMATCH_FACTOR * median_error
    covered |= _mismatched(image1, image2, flow, inside, contrast, tolerance)
    covered |= _majority(covered)
    occluded: np.ndarray = valid & (covered | ~inside)
    return occluded


def _losers(
    flow: Flow, pixels: Pixels, errors: Float32[np.ndarray, " N"], rivals: Pixels
) -> Int32[np.ndarray, " M"]:
    """Return the pixels that match frame 2 worse than their rivals, which are given as positions in `pixels`.

    One surface is in front throughout an overlap, so all pixels of the overlap vote.
    """
    contested = np.flatnonzero(rivals >= 0)
    opponents = rivals[contested]
    votes = (errors[contested] - errors[opponents]) / (errors[contested] + errors[opponents] + NOISE)
    vectors = flow.reshape(-1, 2)
    relative = vectors.take(pixels[contested], axis=0) - vectors.take(pixels[opponents], axis=0)
    overlaps = collisions_numba.group_overlaps(pixels[contested], relative, flow.shape[1])
    mean_votes = np.bincount(overlaps, votes)[overlaps] / np.bincount(overlaps)[overlaps]
    return np.asarray(pixels[contested[mean_votes + OWN_VOTE * votes > -TIE]])


def _mismatched(
    image1: Image, image2: Image, flow: Flow, inside: Mask, contrast: np.ndarray, tolerance: float
) -> Mask:
    """Find the regions whose colors are far from frame 2's, by testing every second row and column.

    They are covered by something that frame 1 does not show, such as an object that enters the frame.
    """
    height, width = inside.shape
    wrong = _majority(collisions_numba.mismatches(image1, image2, flow, inside, contrast, tolerance))
    if not wrong.any():
        return np.zeros_like(inside)
    regions = cv2.connectedComponents(wrong.view(np.uint8))[1][wrong]
    wrong[wrong.copy()] = 4 * np.bincount(regions)[regions] >= MIN_REGION_PX
    enlarged = cv2.resize(wrong.view(np.uint8), None, fx=2, fy=2, interpolation=cv2.INTER_NEAREST)
    covered: Mask = inside & (enlarged[:height, :width] > 0)
    # The enlarged outline includes pixels that were not tested.
    pixels = np.flatnonzero(covered).astype(np.int32)
    covered.flat[pixels] = _errors(image1, image2, flow, pixels) > tolerance / 2
    return covered


def _painted_over(image2: Image, contrast1: np.ndarray, places: Pixels) -> Mask:
    """Find the textured regions that land on a patch of a single color, such as an erased box."""
    painted = np.zeros(contrast1.shape, bool)
    cores = cv2.erode((_contrast(image2) == 0).view(np.uint8), np.ones((7, 7), np.uint8))
    if not cores.any():
        return painted
    patches = cv2.dilate(cores, np.ones((9, 9), np.uint8))
    pixels = collisions_numba.select(places, patches.ravel())
    regions = cv2.connectedComponents(patches)[1].take(places[pixels])
    # The rim is left out, because even a plain surface has contrast at its outline.
    is_core = cores.take(places[pixels])
    areas = np.bincount(regions, is_core)
    texture = np.bincount(regions, is_core * contrast1.take(pixels))
    painted.flat[pixels[((areas >= MIN_REGION_PX) & (texture > MIN_TEXTURE * areas))[regions]]] = True
    return painted


def _match_colors(image1: Image, image2: Image, flow: Flow, usable: Mask) -> tuple[Image, float]:
    """Give frame 1 the colors of frame 2 by a robust affine fit. Also return the median remaining error."""
    step = max(1, int(np.sqrt(np.count_nonzero(usable) / FITTED_PIXELS)))
    rows, columns = np.nonzero(usable[::step, ::step])
    if not len(rows):
        return image1, 0.0
    pixels = (step * (rows * usable.shape[1] + columns)).astype(np.int32)
    changes = collisions_numba.color_changes(image1, image2, flow, pixels)
    colors = np.column_stack([image1.reshape(-1, 3)[pixels], np.ones(len(pixels))])
    ridge = np.diag([10, 10, 10, 1e-3])  # A gray or plain image does not determine the fit.
    errors = np.abs(changes).sum(axis=1)
    for _ in range(4):
        weighted = colors.T / (1 + errors)
        fit = np.linalg.solve(weighted @ colors + ridge, weighted @ changes)
        errors = np.abs(colors @ fit - changes).sum(axis=1)
    return np.asarray(cv2.transform(image1, np.eye(3, 4) + fit.T), np.uint8), float(np.median(errors))


def _errors(image1: Image, image2: Image, flow: Flow, pixels: Pixels) -> Float32[np.ndarray, " N"]:
    red, green, blue = np.abs(collisions_numba.color_changes(image1, image2, flow, pixels)).T
    return np.asarray(red + green + blue)


def _contrast(image: Image) -> np.ndarray:
    """Compute the range of the gray values in each 3x3 neighborhood."""
    gray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return cv2.morphologyEx(gray, cv2.MORPH_GRADIENT, np.ones((3, 3), np.uint8))


def _majority(mask: Bool[np.ndarray, "h w"]) -> Bool[np.ndarray, "h w"]:
    """Return the more frequent value of each 3x3 neighborhood."""
    return np.asarray(cv2.medianBlur(mask.view(np.uint8), 3)).view(bool)
