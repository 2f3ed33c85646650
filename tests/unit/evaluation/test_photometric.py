"""The photometric error that validates runs without ground truth."""

import numpy as np
import pytest

from semraft.evaluation.photometric import photometric_error


def test_the_true_flow_has_no_error_and_leaving_the_image_does_not_help():
    image2 = np.random.default_rng(0).integers(0, 256, (12, 20, 3), dtype=np.uint8)
    image1 = image2[:, np.minimum(np.arange(20) + 3, 19)]
    flow = np.zeros((12, 20, 2), np.float32)
    assert photometric_error(image1, image2, flow) == pytest.approx(
        np.abs(image1 - image2.astype(float)).mean()
    )
    assert photometric_error(image1, image2, flow + np.float32([3, 0])) == 0
    assert photometric_error(image1, image2, flow + 1e9) > 50
    assert photometric_error(image1, image2, flow + np.nan) == np.inf
