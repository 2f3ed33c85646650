"""COCO's run-length encoded masks, which MOTS uses too.

pycocotools is not used, because its decoder trusts its input: it reads past the end of a truncated string.
"""

import re
from functools import partial

import numpy as np

from semraft.data.objects.detections import Detection
from semraft.sample import Mask
from semraft.storage.npz import MAX_PIXELS

_COMPRESSED = re.compile(r"(?:[P-o]{0,5}+[0-O])++")
"""Each number has digits of five bits, the lowest first. A sixth bit marks that another digit follows."""


def run_length_detection(height: int, width: int, counts: str | list[int]) -> Detection:
    """Check an encoded mask, and return a detection that decodes it when it is drawn."""
    if not 0 < height * width <= MAX_PIXELS:
        raise ValueError(f"declares a mask of {width}x{height}, but it must have 1 to {MAX_PIXELS:,} pixels")
    runs = _runs(counts)
    if runs.sum() != height * width or runs.min() < 0 or runs.max() > MAX_PIXELS:
        raise ValueError(f"the run lengths of the mask do not add up to its size of {width}x{height}")
    ends, box = runs.cumsum()[1::2], (0, 0, 0, 0)
    if (filled := runs[1::2] > 0).any():
        x, y = np.divmod(np.stack([ends - runs[1::2], ends - 1])[:, filled], height)
        top, bottom = (y.min(), y.max() + 1) if (x[0] == x[1]).all() else (0, height)
        box = int(x.min()), int(top), int(x.max()) + 1, int(bottom)
    return Detection(box, outline=partial(_decode, counts, height, width), canvas=(height, width))


def _runs(counts: str | list[int]) -> np.ndarray:
    """Return the alternating run lengths of background and object, in column-major order."""
    if isinstance(counts, list) or not _COMPRESSED.fullmatch(counts):
        return np.array(counts if isinstance(counts, list) else [], np.int64)
    codes = np.frombuffer(counts.encode(), np.uint8).astype(np.int64) - 48
    ends = np.flatnonzero(codes < 32)
    starts = np.concatenate([[0], ends[:-1] + 1])
    digits = np.where(codes < 32, (codes ^ 16) - 16, codes - 32)  # The last digit carries the sign.
    places = np.arange(len(codes)) - np.repeat(starts, ends - starts + 1)
    runs: np.ndarray = np.add.reduceat(digits << 5 * places, starts)
    runs[1::2], runs[2::2] = runs[1::2].cumsum(), runs[2::2].cumsum()  # Later runs are stored as differences.
    return runs


def _decode(counts: str | list[int], height: int, width: int) -> Mask:
    runs = _runs(counts)
    return np.repeat(np.arange(len(runs)) % 2 == 1, runs).reshape(width, height).T
