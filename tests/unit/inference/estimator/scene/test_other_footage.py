"""Footage on which the priors for streets are wrong: fixed cameras, look-alikes, hoods and overlaid text."""

from functools import cache
from itertools import pairwise

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.frames.scene_change import is_scene_change
from semraft.inference.estimator.camera import speed
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.hints import Hints
from tests.unit.inference.estimator.scene.street import HEIGHT, WIDTH, propose_for, street, texture


@cache
def wall(seed):
    return texture(seed).astype(np.uint8)[:HEIGHT, :WIDTH].copy()


def film(things, time):
    """Paste things, each an image with its left edge, top edge and flow to the right, over a fixed view."""
    image = street().image1.copy()
    flow = np.zeros((HEIGHT, WIDTH, 2), np.float32)
    for thing, left, top, step_px in things:
        columns = left + step_px * time + np.arange(thing.shape[1])
        visible = (columns >= 0) & (columns < WIDTH)
        image[top : top + len(thing), columns[visible]] = thing[:, visible]
        flow[top : top + len(thing), columns[visible], 0] = step_px
    return image, flow


@pytest.mark.parametrize("sway_px", [0, 1])
def test_traffic_that_fits_one_translation_does_not_move_the_camera(sway_px):
    cars = [
        (wall(9)[y : y + 30, x : x + 44], x, y, y // 20 + 2) for x in range(20, 340, 75) for y in (50, 110)
    ]
    first, flow = film(cars, 0)
    scene = semraft.estimate_scene(first, np.roll(film(cars, 1)[0], sway_px, axis=1), None)
    assert scene.status == "standing"
    assert scene.moving[flow.any(axis=2)].mean() > 0.7
    assert scene.moving[~flow.any(axis=2)].mean() < 0.1


def add_noise(image, seed, strength=14):
    noise = cv2.GaussianBlur(np.random.default_rng(seed).normal(0, strength, image.shape[:2]), (0, 0), 0.7)
    return (image + noise[..., None]).clip(0, 255).astype(np.uint8)


@pytest.mark.extended
def test_dis_alone_moves_a_blank_truck_but_no_blank_sky():
    """DIS finds only a part of the truck's 6 px in its interior."""
    truck = np.full((100, 150, 3), 200, np.uint8)
    frames = [film([(truck, 140, 58, 6)], time)[0] for time in (0, 1)]
    for seed, frame in enumerate(frames):
        frame[:50] = add_noise(np.full_like(frame[:50], 30), seed, 3)
    flow = semraft.estimate_scene(*frames, None).flow
    assert np.abs(flow[:45]).mean() < 0.2
    assert np.median(flow[100:150, 150:280, 0]) > 1.5


@pytest.mark.extended
def test_noise_along_edges_is_no_drive():
    image = np.full((HEIGHT, WIDTH, 3), 15, np.uint8)
    image[:50] = 40
    for x in (20, WIDTH - 20):
        cv2.line(image, (WIDTH // 2, 70), (x, HEIGHT), (90, 90, 90), 3, cv2.LINE_AA)
    scene = semraft.estimate_scene(add_noise(image, 0), add_noise(image, 1), None)
    assert scene.status == "standing"


def test_a_pan_after_a_subject_is_no_drive():
    frames = [np.roll(wall(8), shift, axis=1) for shift in (0, 9)]
    for frame in frames:
        frame[110:] = 200 + frame[110:] // 40
        frame[20:140, 150:230] = wall(9)[20:140, :80]
    scene = semraft.estimate_scene(*frames, None)
    assert scene.status == "standing"
    assert np.abs(scene.flow[115:, 20:120] - (9, 0)).mean() < 0.5
    assert np.abs(scene.flow[30:130, 160:220]).mean() < 0.5


def film_crowd(time):
    """Look down on people who walk over a floor with faint texture."""
    image = 150 + wall(8) // 14
    for left in range(10, WIDTH - 24, 96):
        for row in (8, 64, 120):
            top = row + left % 7 + (1 + row // 50 + left // 96 % 2) * time
            image[top : top + 24, left : left + 16] = wall(9)[row : row + 24, left : left + 16]
    return image


def test_a_crowd_on_a_faint_floor_does_not_move_the_camera():
    assert semraft.estimate_scene(film_crowd(0), film_crowd(1), None).status == "standing"


def test_a_walking_pace_is_not_reported_while_the_floor_rests(monkeypatch):
    walking = np.exp(-(((speed.SPEEDS - 1) / 0.1) ** 2))
    monkeypatch.setattr(speed, "update", lambda *_: speed.Belief(walking[None] / walking.sum()))

    def find_distance_m(image1, image2):
        follower = CameraFollower()
        follower.observe(image1, image2)  # The first pair shows the drive.
        return follower.observe(image1, image2).travel.distance_m

    assert find_distance_m(film_crowd(0), film_crowd(1)) is None
    assert find_distance_m(*street()[:2]) > 0


def test_distant_hills_above_a_flowing_road_do_not_stop_the_camera():
    first, second = (np.vstack([wall(9)[:78], image[78:]]) for image in street()[:2])
    assert semraft.estimate_scene(first, second, None).status == "driving"


def test_small_walkers_that_the_given_flow_misses_keep_their_flow():
    people = [(wall(9)[:20, x : x + 12], x, 20 + x // 4, 2 if x % 80 else -2) for x in range(40, 360, 40)]
    first, flow = film(people, 0)
    found = semraft.refine_flow(first, film(people, 1)[0], np.zeros_like(flow))
    assert np.abs(found - flow)[flow != 0].mean() < 0.7


def test_a_section_of_a_tram_is_not_matched_with_the_next_one():
    tram = [(np.tile(wall(9)[:70, :51], (1, 5, 1)), 30, 60, 5)]
    first, flow = film(tram, 0)
    found = propose_for(
        first, film(tram, 1)[0], flow, None, Hints(is_stationary=True), semraft.SceneOptions()
    )
    assert np.abs(found.candidates.affine - found.pair.pixels).max() < 10


def test_a_hood_that_the_given_flow_misses_does_not_get_the_flow_of_the_road():
    scene = street()
    hood = 40 + wall(9)[:34] // 2
    first, second = (np.vstack([image[:-34], hood]) for image in scene[:2])
    assert np.linalg.norm(semraft.refine_flow(first, second, scene.flow)[-22:], axis=2).mean() < 2


@pytest.mark.extended
def test_a_truck_that_hides_most_of_the_view_does_not_start_a_stopped_camera(rng):
    """The truck comes late, because a stop needs half a second. In the end, it hides the scenery."""
    frames = [film([(wall(9), -WIDTH, 0, 12)], time)[0] for time in (*[0] * 15, *range(26))]
    frames = [(frame + rng.normal(0, 2, frame.shape)).clip(0, 255).astype(np.uint8) for frame in frames]
    follower = CameraFollower()
    steps = [follower.observe(*images, True, 0.1) for images in pairwise(frames)]
    assert [step.travel.distance_m for step in steps[12:28]] == [0] * 16
    assert {step.travel.state for step in steps[28:]} <= {"standing", "unknown"}


@pytest.mark.extended
def test_a_truck_that_hides_the_view_from_the_first_frame_gives_no_speed():
    frames = [film([(wall(9), 130 - WIDTH, 0, 12)], time)[0] for time in range(15)]
    follower = CameraFollower()
    assert not any(follower.observe(*images, True, 0.1).travel.distance_m for images in pairwise(frames))


@pytest.mark.parametrize(
    ("rows", "is_masked"), [(np.s_[:24], False), (np.s_[-36:], False), (np.s_[70:95], True)]
)
def test_an_overlay_neither_hides_a_cut_nor_makes_one(rows, is_masked):
    overlay = np.zeros((HEIGHT, WIDTH), bool)
    overlay[rows] = True
    first, second, other = (np.where(overlay[..., None], wall(8), one) for one in (*street()[:2], wall(9)))
    mask = overlay if is_masked else None
    assert CameraFollower(mask).observe(first, other).is_cut
    assert not is_scene_change(first, second, mask)
    assert not is_scene_change(first, first, mask)
