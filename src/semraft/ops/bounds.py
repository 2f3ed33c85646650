"""The test for a position inside an image. This module does not import torch, because reports use it."""

from typing import Any


def in_frame[Positions: Any](x: Positions, y: Positions, frame: tuple[int, int] | None = None) -> Positions:
    """Return the mask of points (x, y) within the outer pixel centers, inclusive. NaN counts as outside."""
    height, width = frame or x.shape[-2:]
    inside: Positions = (x >= 0) & (x <= width - 1) & (y >= 0) & (y <= height - 1)
    return inside
