"""A camera's state with reduced frames, gaps, stalls, padding, stops and reversing."""

from dataclasses import replace

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.sample.geometry.sizes import scaling
from tests.unit.inference.estimator.dashcam import observe
from tests.unit.inference.estimator.known_speeds import believe, film, follow, follow_film


@pytest.mark.extended
def test_large_frames_give_the_same_speed_and_a_camera_in_their_own_pixels():
    pairs, frames = film("turn")
    intrinsics = scaling((180, 320), (540, 960)) @ pairs[0].intrinsics
    large = [cv2.resize(frame, (960, 540)) for frame in frames[:6]]
    travel = follow(large, 10, intrinsics, 1 / np.linalg.norm(pairs[0].road_plane))[-1].travel
    assert travel.speed_m_s == pytest.approx(8, rel=0.15)
    np.testing.assert_allclose(travel.camera.intrinsics, intrinsics, atol=1e-6)


def test_a_gap_forgets_the_speed():
    frames, learner = film("turn")[1], CameraFollower()
    observe(frames[:2], learner, 10)
    state = replace(learner.state, belief=believe(10 * [20]))
    for follows in (True, False):
        learner = CameraFollower(state=state)
        learner.observe(frames[1], frames[1], follows, 0.1)
        assert (learner.state.speed_within(0.1) is not None) == follows


@pytest.mark.extended
def test_the_heading_turns_around_when_the_camera_backs_up():
    frames, learner = film("stop")[1], CameraFollower()
    observe(frames, learner, 10)
    assert learner.state.heading.direction[2] > 0.9
    observe(frames[:3:-1], learner, 10)
    assert learner.state.heading.direction[2] < -0.9


@pytest.mark.extended
def test_a_camera_that_stalls_makes_up_for_the_time():
    frames = film("turn")[1]
    travel = follow_film("turn", [*frames[:6], *3 * [frames[5]], frames[9]])[-1].travel
    assert travel.duration_s == pytest.approx(0.4)


@pytest.mark.extended
def test_a_padded_video_has_the_speed_of_its_original():
    frames = film("turn")[1]
    padded = [frames[number] for number in (0, 1, 2, 2, 3, 4, 4, 5, 6, 6, 7, 8)]
    assert follow_film("turn", padded, rate=15)[-1].travel.speed_m_s == pytest.approx(8, rel=0.2)


@pytest.mark.slow
def test_a_camera_that_stops_tells_its_pairs_and_can_back_up():
    frames = film("stop")[1]
    steps = follow_film("stop", [*frames[4:], *frames[-2:3:-1]])
    assert [steps[at].hints.is_stationary for at in (0, 9, -1)] == [False, True, False]
    assert steps[-1].travel.camera.translation[2] > 0.9
    assert steps[-1].travel.speed_m_s == pytest.approx(2.2, abs=0.7)


@pytest.mark.extended
def test_a_long_freeze_is_not_made_up_for_in_one_step():
    frames = film("turn")[1]
    steps = observe([*frames[:6], *30 * [frames[5]], np.roll(frames[14], 40, axis=1)], rate=10)
    assert steps[4].travel.distance_m is not None
    assert steps[-1].travel.duration_s in (None, pytest.approx(0.1))
    assert steps[-1].hints.road is None


@pytest.mark.extended
def test_a_blank_frame_is_a_cut_without_a_speed():
    frames = film("turn")[1]
    steps = observe([*frames[:6], *2 * [np.zeros_like(frames[0])], frames[8]], rate=10)
    assert [step.is_cut for step in steps[4:]] == [False, True, False, True]
    assert all(step.travel.distance_m is None and step.hints.road is None for step in steps[5:])
