"""The contrast, the noise and the compression of a frame are measured and undone."""

import numpy as np
import pytest
from benchmarks.tools.conditions import compress_video

from semraft.inference.estimator.imaging.levels import Levels, standardize
from semraft.inference.estimator.scene.picture.quality import measure_picture
from semraft.sample.geometry.bars import find_picture
from tests.unit.inference.corridor import corridor


def measure(image):
    return measure_picture(image, image)


def ramp(noise):
    gray = np.linspace(10, 245, 320) + np.random.default_rng(0).normal(0, noise, (160, 320))
    return np.dstack([gray.round().clip(0, 255).astype(np.uint8)] * 3)


def test_well_lit_blank_and_random_frames_stay_as_they_are(rng):
    blank = [np.full((64, 80, 3), level, np.uint8) for level in (0, 90, 255)]
    for image in (ramp(1), *blank, rng.integers(0, 256, (64, 96, 3), np.uint8), ramp(1)[:8, :8]):
        assert standardize(image, measure(image)) is image


@pytest.mark.parametrize("condition", ["dark", "haze", "haze6", "backlight"])
def test_the_ground_gets_its_contrast_back(condition):
    image = corridor(condition).frames[0]
    restored = standardize(image, measure(image))
    assert 0.65 < restored[100:].std() / corridor().frames[0][100:].std() < 1.2
    assert (restored == 255).mean() < 0.01


def test_text_and_a_hood_keep_the_gain_and_a_dark_car_keeps_its_texture():
    image = corridor("haze").frames[0].copy()
    image[-25:] = corridor("dark").frames[0][-25:]
    image[-12:-4, 20:300:2] = 255
    image[90:100, 200:240] = np.arange(60, 100)[:, None]
    levels = measure(image)
    assert levels.gain > 2.5
    assert np.ptp(standardize(image, levels)[95, 204:236]) >= 10


def test_compression_is_told_from_darkness():
    assert measure(corridor("dark").frames[0]).artifact_gain == 1
    (compressed,) = compress_video([ramp(2) // 3], 30)
    assert measure(compressed).artifact_gain > 2.5
    assert measure(compressed).without_amplified_artifacts().gain == 1


def test_a_sequence_raises_its_gain_slowly_and_lowers_it_at_once():
    dim, dark = Levels(0, 80, 80), Levels(0, 40, 40)
    assert dim.gain < dim.followed_by(dark).gain < 1.1 * dim.gain
    assert dark.followed_by(dim).gain == dim.gain


def test_shade_in_a_dark_frame_is_no_black_bar():
    image = corridor().frames[0].copy()
    image[:40] //= 11
    assert find_picture(image, image)[0].start == 0
    image[:40] = 16
    assert find_picture(image, image)[0].start == 40
