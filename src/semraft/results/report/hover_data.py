"""Encode flow fields in the page, so that it can show the values under the pointer.

Large frames are subsampled on a regular grid, without averaging.
"""

import base64
import math
import zlib
from collections.abc import Mapping
from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Float

MAX_POINTS = 32_768
"""The maximum number of grid points: every pixel at 128x256, or every eighth row and column at 1080x1920."""

STEPS_PER_PX = 32
"""Flow is quantized to 1/32 px, up to 1000 px. The saved float16 values are coarser than that above 32 px."""

UNKNOWN = -32768
"""The code for a value that is missing or not finite."""


class HoverData(NamedTuple):
    """Flow fields sampled at `rows` x `columns` points, `stride` px apart, starting at `offset`.

    `size` is the size of the frame. `data` holds little-endian int16 values, compressed with zlib and encoded
    as base64. The fields follow one another, ground truth first, with u before v. Each row is stored as its
    first value followed by the differences between neighbors, modulo 2^16.
    """

    names: list[str]
    size: tuple[int, int]
    rows: int
    columns: int
    stride: int
    offset: int
    data: str


def make_hover_data(
    flow_gt: Float[np.ndarray, "H W 2"],
    valid: Bool[np.ndarray, "H W"],
    flows: Mapping[str, Float[np.ndarray, "H W 2"]],
) -> HoverData:
    """Encode the ground truth and the named flow predictions of a pair."""
    height, width = valid.shape
    stride = max(1, math.ceil(math.sqrt(height * width / MAX_POINTS)))
    offset = stride // 2
    truth = np.where(valid[..., None], flow_gt, np.nan)
    fields = np.stack([field[offset::stride, offset::stride] for field in (truth, *flows.values())])
    steps = np.round(fields.transpose(0, 3, 1, 2).astype(np.float32) * STEPS_PER_PX)
    codes = np.where(np.isfinite(steps), steps.clip(UNKNOWN + 1, -UNKNOWN - 1), UNKNOWN).astype(np.int16)
    packed = zlib.compress(np.diff(codes, axis=-1, prepend=np.int16(0)).astype("<i2").tobytes())
    rows, columns = codes.shape[2:]
    data = base64.b64encode(packed).decode()
    return HoverData(["Ground truth", *flows], (height, width), rows, columns, stride, offset, data)
