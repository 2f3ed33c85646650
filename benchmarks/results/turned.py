"""Turned and shifted pairs of Middlebury and Sintel, which show no drive."""

from pathlib import Path
from typing import NamedTuple

import numpy as np
from benchmarks.results.real_pairs import real_pairs

import semraft
from semraft.sample import Flow, Image, Mask

SHIFT_PX = 12


class Pair(NamedTuple):
    image1: Image
    image2: Image
    flow: Flow
    valid: Mask

    def flipped(self) -> Pair:
        """Turn the pair upside down."""
        return Pair(
            self.image1[::-1], self.image2[::-1], self.flow[::-1] * np.float32([1, -1]), self.valid[::-1]
        )

    def transposed(self) -> Pair:
        image1, image2, flow, valid = (array.swapaxes(0, 1) for array in self)
        return Pair(image1, image2, flow[..., ::-1], valid)

    def shifted(self) -> Pair:
        """Move image 2 down, as the road of a drive moves."""
        flow = self.flow[SHIFT_PX:] + np.float32([0, SHIFT_PX])
        return Pair(self.image1[SHIFT_PX:], self.image2[:-SHIFT_PX], flow, self.valid[SHIFT_PX:])


def read_pair(data: Path, name: str) -> Pair:
    """Read a scene of Middlebury or Sintel from the folder of real data."""
    if (data / "middlebury" / name).is_dir():
        (sample,) = real_pairs(data / "middlebury" / name, [name])
        return Pair(sample.image1, sample.image2, sample.flow, sample.valid)
    sintel = data / "sintel_pairs/training"
    images = map(semraft.read_image, sorted((sintel / "final" / name).glob("*.png")))
    return Pair(*images, *semraft.read_flow(min((sintel / "flow" / name).glob("*.flo"))))


def vary(pair: Pair) -> list[Pair]:
    """Return a pair upside down, turned by a quarter, and shifted."""
    variants = pair.flipped(), pair.transposed().flipped(), pair.shifted()
    return [Pair(*map(np.ascontiguousarray, variant)) for variant in variants]
