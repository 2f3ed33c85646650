"""The matches overrule a region only where they confirm the earlier flow."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import prepare_pair
from semraft.inference.estimator.scene.foreground.contradiction import find_contradicted_parts


def test_a_small_confirmed_part_of_a_region_keeps_its_flow(rng):
    image1 = cv2.GaussianBlur(rng.integers(0, 256, (96, 200, 3), np.uint8), (0, 0), 1.2)
    image2 = np.roll(image1, 8, axis=1)
    image2[:, :60] = image1[:, :60]
    pair = prepare_pair(image1, image2, None)
    earlier = np.zeros_like(pair.pixels)
    claimed = earlier.copy()
    claimed[0] = 8
    region = np.ones(earlier.shape[1:], bool)
    is_kept = find_contradicted_parts(pair, np.s_[0:48, 0:100], region, claimed, earlier)
    assert is_kept[:, :20].all()
    assert not is_kept[:, 40:].any()
