"""The test that distinguishes zeros which stand for unknown flow from the true zeros of a resting scene."""

from contextlib import suppress

import numpy as np

from semraft.data.checks.alignment import MIN_ZEROS_FRAC, describe_unknown_zeros, estimate_is_better
from semraft.data.checks.alignment_errors import MIN_ESTIMATE_SIDE_PX, Sums, added, measure_motion
from semraft.data.files.flow_units import find_zeros
from semraft.sample import DamagedFile, Flow, FlowDataset, FlowSample, Mask, spread

MAX_SCATTERED_FRAC = 0.5
"""Vectors are scattered among the zeros if less than this fraction of them has nonzero neighbors.

KITTI's lidar has 0.1 to 0.3, and moving objects of 8 x 8 pixels have 0.77.
"""
MIN_SCATTERED_PIXELS = 100
TESTED_PAIRS = 12
"""Number of pairs, spread evenly, that are tested before a dataset is used."""


def find_many_zeros(flow: Flow, valid: Mask) -> Mask | None:
    """Return the valid pixels whose flow is zero, or None if they are too few to be tested."""
    zeros = valid & find_zeros(flow, valid.shape)
    return zeros if zeros.sum() > MIN_ZEROS_FRAC * valid.sum() else None


def dense_fraction(mask: Mask) -> float:
    """Return the fraction of a mask's pixels whose right and lower neighbors are in the mask too."""
    inner = mask[:-1, :-1]
    return float((inner & mask[1:, :-1] & mask[:-1, 1:]).sum() / max(1, inner.sum()))


def has_unknown_zeros(sample: FlowSample) -> bool:
    """Return whether the frames move where the flow is zero, or lidar's points lie scattered among zeros.

    The points also reveal the zeros of a pair that is dark, or whose camera stands.
    """
    if (zeros := find_many_zeros(sample.flow, sample.valid)) is None:
        return False
    has_vectors = np.count_nonzero(sample.valid & ~zeros) >= MIN_SCATTERED_PIXELS
    if has_vectors and dense_fraction(~zeros) < MAX_SCATTERED_FRAC:
        return True
    return min(zeros.shape) >= MIN_ESTIMATE_SIDE_PX and estimate_is_better(*measure_motion(sample, zeros))


def measure_zeros(sample: FlowSample) -> Sums:
    """Count the valid pixels of a pair, and those of them whose zero stands for unknown flow."""
    zeros = sample.valid & find_zeros(sample.flow, sample.valid.shape)
    return {"tested": int(sample.valid.sum()), "unknown_zeros": int(zeros.sum()) * has_unknown_zeros(sample)}


def refuse_unknown_zeros(dataset: FlowDataset) -> None:
    """Raise a ValueError if a user's flow has zeros at unknown pixels, and its table does not state that."""
    numbers = [number for number, pair in enumerate(dataset.pairs) if pair.id in dataset._unstated_zeros]
    sums = Sums()
    for number in spread(numbers, TESTED_PAIRS):
        with suppress(DamagedFile):  # Its reader reports or skips it.
            sums = added(sums, measure_zeros(dataset[number]))
    if problem := describe_unknown_zeros(sums):
        again = ", and pack the data again" if dataset.origin else ""
        raise ValueError(f"{dataset.name} {dataset.split}: {problem}{again}")
