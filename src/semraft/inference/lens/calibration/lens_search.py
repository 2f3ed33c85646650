"""Estimation of the lens from the largest turns in the footage, within a bounded time."""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from semraft.data.frames.scene_change import is_scene_change
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.measuring.adjustment import MIN_FRAMES, LensFit, fit_lens
from semraft.inference.lens.measuring.corner_tracks import track_through
from semraft.inference.lens.measuring.lens import combine_fits, is_usable, with_measured_lens
from semraft.inference.lens.measuring.turns import MAX_TURN_S, SCAN_PIXELS, find_turns, measure_sweep
from semraft.sample import Mask
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize_mask, scaling, shrink
from semraft.system.thread_limits import one_blas_thread

SCAN_STEP_S = 1 / 6
"""The interval of the frames in which turns are searched for."""
WINDOWS = 10
"""Footage that is too long to be searched whole is searched in at most this many places."""
MIN_WINDOW_S = 2 * MAX_TURN_S
"""The shortest of these places. A shorter one would seldom hold a whole turn."""
TRACKING_STEP_S = 1 / 22
"""The shortest interval at which a turn's corners are tracked."""
TRACKING_PIXELS = 320_000
"""The corners are tracked in frames of at most this size."""
KEY_FRAMES = 50
"""A turn is fitted on about this many frames."""
ENOUGH_STD = 0.02
"""No more turns are fitted once two or more have given the focal length with this relative error."""


class Effort(NamedTuple):
    """The limits of the search for the lens."""

    scanned: int
    """The number of frames that are searched for turns."""
    turns: int
    """The number of turns that are fitted."""


class LensResult(NamedTuple):
    """The result of `measure_lens`."""

    camera: Camera | None
    """The camera with its measured lens, or None if the lens is undetermined."""
    turns: int
    """The number of turns that were tried."""
    angles_deg: list[float]
    """The angle of each turn that has given a lens."""


class _Stretch(NamedTuple):
    sweep: float
    footage: Footage
    pairs: range


def measure_lens(
    camera: Camera, footages: Sequence[Footage], effort: Effort, fixed: Mask | None
) -> LensResult:
    """Measure the focal length and the distortion of a camera whose principal point is the center."""
    stretches = [
        stretch
        for footage, scanned in _share_frames(footages, effort.scanned)
        for stretch in _find_stretches(footage, scanned)
    ]
    stretches.sort(key=lambda stretch: -stretch.sweep)
    fits: list[LensFit] = []
    tried = 0
    for stretch in stretches[: effort.turns]:
        tried += 1
        if (fit := _fit_stretch(camera, stretch, fixed)) is not None:
            fits.append(fit)
        if len(fits) > 1 and combine_fits(fits)[1][0] < ENOUGH_STD:
            break
    measured = with_measured_lens(camera, fits) if fits else None
    return LensResult(measured, tried, [fit.turned_deg for fit in fits])


def _share_frames(footages: Sequence[Footage], scanned: int) -> Iterator[tuple[Footage, int]]:
    """Divide the frames to scan by the lengths. A share that cannot hold a turn passes to the next one."""
    total = sum(len(footage.chosen) for footage in footages)
    share = 0.0
    for footage in footages:
        share += scanned * len(footage.chosen) / total
        needed = min(MIN_WINDOW_S / footage.step_s, len(footage.chosen))
        if int(share) * _scan_stride(footage) >= needed:
            yield footage, int(share)
            share %= 1


def _scan_stride(footage: Footage) -> int:
    return max(round(SCAN_STEP_S / footage.step_s), 1)


def _find_stretches(footage: Footage, scanned: int) -> list[_Stretch]:
    stride = _scan_stride(footage)
    stretches = []
    for window in _choose_windows(footage, scanned * stride):
        sweeps = _scan(footage, window, stride)
        for start, stop, sweep in find_turns(sweeps, stride * footage.step_s):
            pairs = range(window.start + stride * start, window.start + stride * stop)
            if len(pairs) >= MIN_FRAMES:
                stretches.append(_Stretch(sweep, footage, pairs))
    return stretches


def _choose_windows(footage: Footage, most: int) -> list[range]:
    """Return at most this many pairs: the chosen pairs and their neighbors, or parts of the chosen pairs."""
    chosen = footage.chosen
    if len(chosen) > most:
        count = math.ceil(WINDOWS * (1 - most / len(chosen)))
        count = max(min(count, int(most * footage.step_s / MIN_WINDOW_S)), 1)
        starts = np.linspace(chosen.start, chosen.stop - most // count, count).astype(int).tolist()
        return [range(start, start + most // count) for start in starts]
    stop = min(chosen.stop + (most - len(chosen)) // 2, footage.available.stop)
    start = max(stop - most, footage.available.start)
    return [range(start, min(start + most, footage.available.stop))]


def _scan(footage: Footage, window: range, stride: int) -> np.ndarray:
    """Measure the sweep of each step. Footage beyond a cut is ignored, as it may be from another camera."""
    frames = footage.read_frames(window.start, len(window) // stride, stride)
    small = (shrink(frame, reduced_size(frame.shape, SCAN_PIXELS)) for frame in frames)
    sweeps: list[float] = []
    for image1, image2 in pairwise(small):
        sweep = measure_sweep(to_gray(image1), to_gray(image2))
        at = window.start + stride * len(sweeps)
        is_outside = at < footage.chosen.start or at + stride > footage.chosen.stop
        if math.isnan(sweep) and is_outside and is_scene_change(image1, image2):
            if at >= footage.chosen.start:
                break
            sweeps = [math.nan] * len(sweeps)
        sweeps.append(sweep)
    return np.array(sweeps)


def _fit_stretch(camera: Camera, stretch: _Stretch, fixed: Mask | None) -> LensFit | None:
    assert camera.size is not None
    footage = stretch.footage
    stride = min(math.ceil(TRACKING_STEP_S / footage.step_s), max(len(stretch.pairs) // KEY_FRAMES, 1))
    steps = len(stretch.pairs) // stride
    key_every = max(round(steps / KEY_FRAMES), 1)
    size = reduced_size(camera.size, TRACKING_PIXELS)
    grays = (
        shrink(to_gray(frame), size) for frame in footage.read_frames(stretch.pairs.start, steps, stride)
    )
    # With one thread, the rounding does not depend on the number of jobs.
    with one_blas_thread():
        seen = track_through(
            ((gray, number % key_every == 0) for number, gray in enumerate(grays)),
            None if fixed is None else resize_mask(fixed, size),
        )
        # The fit needs square pixels around the center, at the scale at which the corners were tracked.
        reduced = scaling(camera.size, size) @ camera.intrinsics
        pixels = (seen.pixels - reduced[:2, 2]) * (1, reduced[0, 0] / reduced[1, 1])
        fit = fit_lens(seen._replace(pixels=pixels), max(size))
    if fit is None or not is_usable(fit, max(size)):
        return None
    return fit._replace(lens=fit.lens + np.array([np.log(camera.size[1] / size[1]), 0]))
