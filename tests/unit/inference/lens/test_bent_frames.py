"""A drive keeps its hood and its depth behind a wide lens."""

from dataclasses import replace
from unittest.mock import patch

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.cameras.frames import FrameShape, assume_camera
from semraft.inference.estimator.camera import fixed_parts
from semraft.inference.estimator.camera.exposure import expose
from semraft.inference.estimator.camera.fixed_parts import FixedParts, find_fixed_parts
from semraft.inference.lens.bending import with_bending
from semraft.inference.lens.rectification import Rectifier
from semraft.sample.geometry.sizes import scaling, shrink
from semraft.sample.geometry.types import CameraMotion
from tests.unit.inference.corridor import corridor


def test_a_hood_is_found_although_the_rectification_lifts_it():
    size = 360, 640
    rectifier = Rectifier(with_bending(assume_camera(FrameShape(size, size, 1.0), is_fisheye=False), 25))
    frame = np.full(size, 80, np.uint8)
    frame[300:] = 140
    small = rectifier.size[0] // 2, rectifier.size[1] // 2
    gray = shrink(rectifier.image_to_pinhole(cv2.GaussianBlur(frame, (0, 0), 2)), small)
    intrinsics = scaling(rectifier.size, small) @ rectifier.intrinsics
    camera = CameraMotion(intrinsics, np.eye(3), np.array([0, 0, -1.0]))
    nothing = FixedParts(np.zeros(small, bool), *np.zeros((2, *small), np.float32))
    fixed = find_fixed_parts(replace(expose(None, gray), frames=30), camera, nothing, rectifier).fixed
    assert fixed[gray > 130].mean() > 0.9
    assert fixed[gray < 90].mean() < 0.05


@pytest.mark.extended
def test_a_stream_passes_its_lens_to_the_search_for_the_hood():
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=20)
    with patch.object(fixed_parts, "find_fixed_parts", wraps=find_fixed_parts) as search:
        for frame in corridor("lens120", 5).frames:
            stream.push(frame)
    assert isinstance(search.call_args.args[3], Rectifier)
