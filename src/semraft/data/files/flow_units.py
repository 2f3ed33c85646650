"""Encodings of flow files that do not store pixels, and the conversion of their values to pixels."""

from pathlib import Path
from typing import NamedTuple, get_args

import numpy as np

from semraft.config.data import FlowEncoding
from semraft.data.files.formats import Encoding, read_flow
from semraft.sample import Flow, FramePart, Mask

FLOW_ENCODINGS: tuple[FlowEncoding, ...] = get_args(FlowEncoding)
PNG_ENCODINGS: dict[FlowEncoding | None, Encoding] = {
    "kitti": "kitti",
    "virtual-kitti": "virtual-kitti",
    "dsec": "kitti",
}
"""Maps the encoding of a 16-bit PNG file to the encoding that `read_flow` decodes it with."""
RELATIVE_ENCODINGS = tuple(name for name in FLOW_ENCODINGS if name not in PNG_ENCODINGS)
"""Encodings whose unit depends on the image size."""


def find_zeros(flow: Flow, size: tuple[int, ...]) -> Mask:
    """Return the pixels whose flow is zero, or as close to it as Virtual KITTI's encoding gets at a size.

    That encoding cannot store zero, which lies halfway between two of its values.
    """
    limit_v, limit_u = (1.5 * (side - 1) / 65535 for side in size)
    return np.asarray((np.abs(flow[..., 0]) <= limit_u) & (np.abs(flow[..., 1]) <= limit_v))


class FlowUnits(NamedTuple):
    """The conversion of a flow file's values to pixels, with u to the right and v down."""

    encoding: FlowEncoding | None = None
    scale: tuple[float, float] = (1.0, 1.0)
    """Factors for u and v, applied after the encoding."""

    def mismatch(self, path: str) -> str:
        """Return a message if the encoding does not apply to this file's format, or else an empty string."""
        is_png = path.lower().endswith(".png")
        if is_png and self.encoding not in PNG_ENCODINGS:
            return f"the flow {path} is a PNG file: its encoding must be kitti, virtual-kitti or dsec"
        if not is_png and self.encoding == "dsec":
            return f"the encoding dsec requires a PNG file, but the flow file is {path}"
        return ""

    def read(
        self, path: Path, part: FramePart | None = None, use_mask: bool = True, drop_zeros: bool = False
    ) -> tuple[Flow, Mask]:
        """Read a flow file as `read_flow` does, and convert the flow to pixels.

        With `drop_zeros`, a pixel whose flow is zero is not valid.
        """
        flow, valid = read_flow(path, PNG_ENCODINGS.get(self.encoding), part, use_mask=use_mask)
        height, width = part.frame if part else valid.shape
        pixels_per_unit: dict[FlowEncoding | None, tuple[float, float]] = {
            "dsec": (0.5, 0.5),  # DSEC has 128 steps per pixel, and KITTI has 64.
            "carla": (width / 2, -height / 2),
            "shift": (width, width),
            "relative": (width, height),
            "grid-sample": (width / 2, height / 2),
        }
        if self.encoding == "shift":
            flow = flow[..., ::-1]
        factors = np.multiply(pixels_per_unit.get(self.encoding, (1, 1)), self.scale).astype(np.float32)
        flow = flow if (factors == 1).all() else flow * factors
        if drop_zeros:
            valid &= ~find_zeros(flow, (height, width))
            flow[~valid] = 0
        return flow, valid
