"""The distortion of a lens, from pairs that are spread over recorded footage."""

from collections.abc import Sequence

import numpy as np

from semraft.drive.optics.bending import (
    Evidence,
    describe_distortion,
    examine_pair,
    is_distortion_unknown,
    with_bending,
)
from semraft.geometry.camera import Camera
from semraft.sample import Mask
from semraft.system.notices import inform
from semraft.video.sequence.calibration.footage import Footage

PAIRS_PER_SAMPLE = 10
SAMPLE_RANGE = 4, 24
"""One pair in `PAIRS_PER_SAMPLE` is examined, within these limits."""


def measure_distortion(camera: Camera, footages: Sequence[Footage], fixed: Mask | None, name: str) -> Camera:
    """Give a camera with an unknown lens the distortion that the footage clearly shows, and report it."""
    if not is_distortion_unknown(camera):
        return camera
    offsets = np.cumsum([0, *(len(footage.chosen) for footage in footages)])
    count = int(np.clip(offsets[-1] // PAIRS_PER_SAMPLE, *SAMPLE_RANGE))
    evidence = Evidence()
    for place in np.unique(np.linspace(0, offsets[-1] - 1, count).astype(int)):
        number = np.searchsorted(offsets, place, "right") - 1
        footage = footages[number]
        for pair in footage.read_pairs(footage.chosen[place - offsets[number]], 1):
            if pair.image1.shape[:2] == camera.size:
                evidence = evidence.plus(examine_pair(camera, pair.image1, pair.image2, fixed))
    if candidate := evidence.choose():
        camera = with_bending(camera, candidate)
        inform(f"camera of {name}, {describe_distortion(camera)}")
    return camera
