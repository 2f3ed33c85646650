"""The distortion of a lens, from pairs that are spread over recorded footage."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

import numpy as np

from semraft.data.cameras.frames import FrameShape, assume_camera
from semraft.data.frames.reading import sample_images
from semraft.inference.lens.bending import (
    Evidence,
    describe_distortion,
    examine_pair,
    is_distortion_unknown,
    with_bending,
)
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.calibration.stated import state_camera
from semraft.inference.stream.options import StreamOptions
from semraft.sample import Mask
from semraft.sample.geometry.camera import STATED, Camera
from semraft.sample.geometry.derived import enable_cache
from semraft.system.notices import inform

PAIRS_PER_SAMPLE = 10
SAMPLE_RANGE = 4, 24
"""One pair in `PAIRS_PER_SAMPLE` is examined, within these limits."""


def measure_distortion(camera: Camera, footages: Sequence[Footage], fixed: Mask | None, name: str) -> Camera:
    """Give a camera with an unknown lens the distortion that the footage clearly shows, and report it."""
    return apply_distortion(camera, choose_distortion(camera, footages, fixed), name)


def choose_distortion(camera: Camera, footages: Sequence[Footage], fixed: Mask | None) -> int:
    """Return the candidate of `with_bending` that the footage clearly shows for an unknown lens, or 0."""
    return _gather_evidence(camera, footages, fixed).choose() if is_distortion_unknown(camera) else 0


def apply_distortion(camera: Camera, candidate: int, name: str) -> Camera:
    """Give a camera the result of `choose_distortion`, and report it."""
    if candidate:
        camera = with_bending(camera, candidate)
        inform(f"camera of {name}, {describe_distortion(camera)}")
    return camera


def settle_wide_lens(
    options: StreamOptions, shape: FrameShape, footages: Sequence[Footage], name: str
) -> Camera:
    """Let the footage decide whether a wide stated angle is a fisheye's. Else its scale stays uncertain."""
    camera = state_camera(options, shape)
    fisheye = state_camera(replace(options, fisheye=True), shape)
    evidence = _gather_evidence(
        assume_camera(shape, is_fisheye=False), footages, options.mask_for(shape.size)
    )
    if evidence.choose():
        inform(f"camera of {name}: its upright edges are bent, so the field of view describes a fisheye")
        return fisheye
    if evidence.refutes(fisheye):
        return replace(camera, focal_certainty=STATED, distortion_certainty=STATED)
    return camera


def _gather_evidence(camera: Camera, footages: Sequence[Footage], fixed: Mask | None) -> Evidence:
    offsets = np.cumsum([0, *(len(footage.chosen) for footage in footages)])
    count = int(np.clip(offsets[-1] // PAIRS_PER_SAMPLE, *SAMPLE_RANGE))
    places = np.unique(np.linspace(0, offsets[-1] - 1, count).astype(int)).tolist()
    evidence = Evidence()
    for footage, (start, stop) in zip(footages, pairwise(offsets), strict=True):
        chosen = [footage.chosen[place - start] for place in places if start <= place < stop]
        for image1, image2 in sample_images(footage.frame_pairs, footage.cut, chosen):
            if image1.shape[:2] == camera.size:
                enable_cache(image1, image2)
                evidence = evidence.plus(examine_pair(camera, image1, image2, fixed))
    return evidence
