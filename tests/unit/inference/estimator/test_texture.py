"""Texture that has contradicted the scene's flow gets its own, and nothing else does."""

from itertools import pairwise

import cv2
import numpy as np
import pytest
from benchmarks.results import walkers

from semraft.inference.estimator.texture import MAX_LAG_PX, weigh_texture
from tests.helpers import REAL_DATA, needs_real_data

SIZE = 96, 160
GRID = 48, 80
WALKER = np.s_[30:70, 60:84]
ON_WALKER = np.s_[20:30, 35:39]
"""The points of the grid that the walker covers in all frames."""
BESIDE = np.s_[6:42, 54:72]


def draw_texture(seed, shift_px, contrast=200):
    noise = np.random.default_rng(seed).random(SIZE, np.float32) - 0.5
    moved = np.float32([[1, 0, shift_px], [0, 1, 0]])
    smooth = contrast * cv2.GaussianBlur(noise, (0, 0), 2.0)
    return cv2.warpAffine(smooth, moved, SIZE[::-1], flags=cv2.INTER_LANCZOS4, borderMode=cv2.BORDER_WRAP)


def film_walker(street_px, walker_px, count=6):
    frames = [draw_texture(0, number * street_px) for number in range(count)]
    for number, frame in enumerate(frames):
        frame[WALKER] = draw_texture(1, number * walker_px)[WALKER]
    return frames


def weigh(frames, scene_px, fixed=None):
    """Return the offset of each pair in pixels."""
    flow = np.full((*GRID, 2), (scene_px / 2, 0), np.float32)
    fixed = np.zeros(GRID, bool) if fixed is None else fixed
    record = None
    offsets = []
    for pair in pairwise(frames):
        offset, record = weigh_texture(record, *pair, flow, fixed)
        offsets.append(2 * offset)
    return offsets


@pytest.mark.parametrize("walker_px", [-0.7, 0.2, 2.5])
def test_a_walker_gets_its_own_motion_and_the_street_keeps_its_flow(walker_px):
    offset = weigh(film_walker(1.0, walker_px), scene_px=1.0)[-1]
    assert np.median(offset[ON_WALKER], axis=(0, 1)) == pytest.approx((walker_px - 1, 0), abs=0.2)
    assert not offset[BESIDE].any()


def test_a_small_bias_is_removed_only_after_several_frames():
    offsets = weigh(film_walker(0.3, 0.3, count=9), scene_px=0.0)
    assert not offsets[0].any()
    assert np.median(offsets[-1][BESIDE], axis=(0, 1)) == pytest.approx((0.3, 0), abs=0.05)


def test_noise_wins_nothing(rng):
    frames = [cv2.GaussianBlur(rng.normal(0, 8, SIZE).astype(np.float32), (5, 5), 1) for _ in range(12)]
    assert np.abs(weigh(frames, scene_px=0.0)[-1]).mean() < 0.02


def test_a_reflection_does_not_stop_the_road():
    offset = weigh(film_walker(4.0, 0.0, count=12), scene_px=4.0)[-1]
    assert np.abs(offset[ON_WALKER]).max() < MAX_LAG_PX
    assert np.median(offset[ON_WALKER]) == 0


def test_a_fixed_part_keeps_its_flow():
    fixed = np.zeros(GRID, bool)
    fixed[25:] = True
    offset = weigh(film_walker(1.0, 1.0), scene_px=0.0, fixed=fixed)[-1]
    assert not offset[fixed].any()
    assert np.median(offset[:20, :, 0]) > 0.9


def test_the_scores_add_up_errors_that_no_pair_would_count():
    frames = [np.dstack([np.uint8(128 + draw_texture(0, number))] * 3) for number in range(15)]
    people = [{"a": walkers.Person("walking", 20 + step, 20, 36 + step, 60)} for step in range(15)]
    tracks = walkers.track_corners(frames)
    for flow_px, is_lost in [(0.9, False), (0.5, True)]:
        flows = [np.full((*SIZE, 2), (flow_px, 0), np.float32)] * 14
        assert list(walkers.find_lost_walkers(people, flows)) == [is_lost]
        assert set(walkers.find_lost_corners(tracks, flows)) == {is_lost}


@needs_real_data
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_real_walkers_and_corners_are_not_lost():
    clip = walkers.read_clip(REAL_DATA, "0053")
    losses = walkers.score_clip(clip, list(walkers.predict_flows(clip, "fast")))
    assert np.mean(losses.walkers) < 0.09
    assert losses.corners < 0.09
