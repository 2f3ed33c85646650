"""Warp optical flow between distorted and rectified images."""

from typing import Any

import cv2
import numpy as np
import torch
from jaxtyping import Float32
from torch.nn import functional as F

from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import interpolate, reduced_size, scaling

type Field = Float32[np.ndarray, "_ _ 2"]
"""A position or a flow for each pixel."""


class FlowConverter:
    """Converts the flows of a source lens to a target lens.

    Args:
        positions: The position in the source of each pixel of the target.
        table: The position in the target of each point of a grid in and around the source.
        to_table: The map from the source's pixels to that grid.
        source_size: The height and width of the source.
    """

    def __init__(
        self, positions: Field, table: Field, to_table: Matrix, source_size: tuple[int, ...]
    ) -> None:
        self._positions = positions
        self._table = table
        self._to_table = to_table
        self._source_size = source_size
        self._grids: dict[tuple[int, ...], tuple[Field, Field]] = {}

    def convert(self, flow: Field, max_pixels: float) -> Field:
        """Convert a flow on a grid of at most `max_pixels`, and return it at the target's size.

        A flow that is given on a coarse grid, with vectors in the source's pixels, is returned on one.
        """
        full_size = self._positions.shape[:2]
        is_coarse = flow.shape[:2] != self._source_size
        size = reduced_size(full_size, min(max_pixels, flow[..., 0].size) if is_coarse else max_pixels)
        if size not in self._grids:
            positions = interpolate(self._positions, size)
            self._grids[size] = positions, self._look_up(positions)
        positions, starts = self._grids[size]
        to_grid = scaling(self._source_size, flow.shape)[:2]
        ends = positions + sample_at(flow, cv2.transform(positions, to_grid) if is_coarse else positions)
        converted = np.asarray(self._look_up(ends) - starts)
        is_finite = np.isfinite(ends)  # A diverged network must not seem to work.
        converted = converted if is_finite.all() else np.where(is_finite, converted, ends)
        return converted if is_coarse else interpolate(converted, full_size)

    def _look_up(self, positions: Field) -> Field:
        """Interpolate the table. OpenCV would round to 1/32 of a cell, which spoils a slow flow."""
        height, width = self._table.shape[:2]
        to_grid = np.array([[2 / (width - 1), 0, -1], [0, 2 / (height - 1), -1]]) @ self._to_table
        grid = torch.from_numpy(cv2.transform(positions, to_grid))
        planes = torch.from_numpy(self._table).permute(2, 0, 1)
        samples = F.grid_sample(planes[None], grid[None], padding_mode="border", align_corners=True)
        return np.asarray(cv2.merge(list(samples[0].numpy())))


def sample_at(values: np.ndarray, positions: Field, method: int = cv2.INTER_LINEAR) -> np.ndarray:
    """Interpolate a map at some positions, and continue it beyond its border."""
    nothing: Any = None  # OpenCV's annotations require a second map.
    return np.asarray(cv2.remap(values, positions, nothing, method, borderMode=cv2.BORDER_REPLICATE))
