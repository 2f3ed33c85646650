"""The tracks of objects, on a textured car whose distance and speed are exact."""

from dataclasses import replace
from itertools import pairwise

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.tracking import shift
from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.kinds import KINDS
from semraft.inference.estimator.tracking.marks import mark_tracked, outline_objects, useful_labels
from semraft.inference.estimator.tracking.motion_verdict import decide_motion
from semraft.inference.estimator.tracking.motions import describe_objects
from semraft.inference.estimator.tracking.reading import Reading, estimate_from_track
from semraft.inference.estimator.tracking.track_filter import Lane, Measurement, State, Track
from semraft.inference.estimator.tracking.tracks import LOST_S, follow_objects
from semraft.sample.geometry.types import CameraMotion, Scene
from semraft.sample.instances import Instances
from tests.unit.inference.estimator.scene.street import (
    CAMERA_HEIGHT_M,
    FOCAL_PX,
    HEIGHT,
    LENS,
    WIDTH,
    texture,
)

CAMERA = CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0]))
PAINT = cv2.GaussianBlur(texture(1)[:150, :180], (0, 0), 1)


def frame(depth_m, right_m=-0.9, drop_m=0.0, jitter_px=0, is_blank=False):
    """Draw the back of a car, 1.8 x 1.5 m, on ground that is `drop_m` lower than the road."""
    scale = FOCAL_PX / depth_m
    left, top = LENS[:2, 2] + scale * np.array([right_m, CAMERA_HEIGHT_M + drop_m - 1.5])
    place = np.array([[scale / 100, 0, left], [0, scale / 100, top]])
    image = cv2.warpAffine(
        0 * PAINT + 90 if is_blank else PAINT, place, (WIDTH, HEIGHT), borderValue=(90,) * 3
    )
    ids = np.zeros((HEIGHT, WIDTH), np.int32)
    ids[round(top) + jitter_px : round(top + 1.5 * scale), round(left) : round(left + 1.8 * scale)] = 1
    return image.astype(np.uint8), Instances(ids, ("car",), track_ids=np.array([7]))


def facts_of(camera_m_s, duration_s=0.1):
    distance_m = None if camera_m_s is None else camera_m_s * duration_s
    travel = Travel(camera=CAMERA, distance_m=distance_m, distance_std_m=0.02, duration_s=duration_s)
    return CameraFacts(travel, LENS, np.array([0, 1.0, 0]), CAMERA_HEIGHT_M, True)


def follow(frames, camera_m_s, durations_s=None):
    readings, tracks = [], {}
    for at, ((image1, objects), (image2, _)) in enumerate(pairwise(frames)):
        facts = facts_of(camera_m_s, 0.1 if durations_s is None else durations_s[at])
        (reading,), tracks = follow_objects(tracks, objects, (image1, image2), facts)
        readings.append(reading)
    return readings, tracks


def scene_of(objects, is_marked=False):
    flow = np.zeros((HEIGHT, WIDTH, 2), np.float32)
    return Scene(
        flow=flow,
        confidence=flow[..., 0],
        moving=(objects.ids > 0) & is_marked,
        status="driving",
        reason="",
        has_road=True,
        camera=CAMERA,
        inverse_depth=flow[..., 0],
        static_flow=flow,
    )


@pytest.mark.parametrize(("own_m_s", "drop_m"), [(0, 0), (0, 0.6), (-8, 0), (5, 0), (13, 0)])
def test_distance_speed_and_time_follow_the_car_also_on_lower_ground(own_m_s, drop_m):
    depths = 12 + (own_m_s - 8) * np.arange(-6, 2) / 10
    last = follow([frame(depth, drop_m=drop_m) for depth in depths], 8)[0][-1]
    assert last.moves is (own_m_s != 0)
    assert last.distance_m == pytest.approx(12, rel=0.08)
    assert last.speed_m_s == pytest.approx(abs(own_m_s), abs=1)
    assert last.time_to_collision_s == (pytest.approx(12 / (8 - own_m_s), rel=0.08) if own_m_s < 8 else None)


def test_the_decision_between_moving_and_stationary_has_hysteresis():
    def lowest_moving_m_s(moved_before):
        track = Track(np.zeros(State.SIZE), np.zeros((State.SIZE, State.SIZE)), moves=moved_before)
        for speed_m_s in np.arange(0, 8, 0.05):
            at_rest = Measurement(np.array([0, 0, -speed_m_s]), np.eye(3, State.SIZE), np.eye(3))
            if decide_motion(track, KINDS["car"], at_rest, np.zeros(3), np.array([0, 0, 12.0]), []).moves:
                return speed_m_s
        return np.inf

    assert 0 < lowest_moving_m_s(True) < lowest_moving_m_s(None) < lowest_moving_m_s(False) < 8


def test_an_outline_that_was_only_carried_does_not_measure_the_distance():
    # A car enters the view, and its cut mask moves away from the border until the detector runs again.
    frames, tracks = [frame(12, jitter_px=14 * (at < 3)) for at in range(8)], {}
    for at, ((image1, objects), (image2, _)) in enumerate(pairwise(frames)):
        facts = facts_of(8)._replace(carried=frozenset([7] if at < 3 else []))
        (reading,), tracks = follow_objects(tracks, objects, (image1, image2), facts)
        assert reading.distance_m == (None if at < 3 else pytest.approx(12, rel=0.08))


def test_a_carried_outline_measures_its_foot_once_if_the_road_is_found_after_it():
    image, objects = frame(12, is_blank=True)
    tracks = {}
    variances = []
    for at in range(4):
        facts = facts_of(8)._replace(carried=frozenset([7] if at else []))
        _, tracks = follow_objects(
            tracks, objects, (image, image), facts if at > 1 else facts._replace(down=None)
        )
        variances.append(tracks[7].covariance[State.TILT, State.TILT])
    assert (np.diff(variances) < 0).tolist() == [False, True, False]


@pytest.mark.parametrize(("own_m_s", "measured"), [(0, [0, 1, 2, 3, 4, 5]), (-8, [0, 1, 2, 3, 4, 5, 6, 8])])
def test_carried_pairs_measure_a_settled_car_only_if_it_moves(own_m_s, measured):
    frames = [frame(depth) for depth in 12 + (own_m_s - 8) * np.arange(-9, 2) / 20]
    tracks = {}
    readings = []
    for at, ((image1, objects), (image2, _)) in enumerate(pairwise(frames)):
        facts = facts_of(8, 0.05)._replace(carried=frozenset([7] if at > 5 else []), is_brief=at > 0)
        (reading,), tracks = follow_objects(tracks, objects, (image1, image2), facts)
        readings.append(reading)
    assert [at for at, reading in enumerate(readings) if reading.matched] == measured
    assert readings[-1].moves is (own_m_s != 0)
    assert readings[-1].distance_m == pytest.approx(12, rel=0.08)


def test_a_car_that_first_showed_only_a_part_gets_its_distance_once_it_is_whole():
    readings, _ = follow([frame(12, jitter_px=14 * (at < 3)) for at in range(8)], 8)
    assert readings[2].distance_m > 14
    assert readings[-1].distance_m == pytest.approx(12, rel=0.08)


def test_a_slow_approach_is_timed_by_the_texture_and_not_by_a_jittering_outline():
    depths, jitters = 7 - 0.07 * np.arange(12), np.random.default_rng(0).integers(-3, 4, 12)
    readings, _ = follow(
        [frame(depth, jitter_px=at) for depth, at in zip(depths, jitters, strict=True)], None
    )
    assert [one.time_to_collision_s for one in readings[2:]] == pytest.approx(depths[2:-1] / 0.7, rel=0.15)
    assert {(one.moves, one.speed_m_s) for one in readings} == {(None, None)}


def test_uneven_steps_of_time_give_the_same_seconds():
    times = np.array([0, 1, 2, 5, 6, 9, 10, 14]) / 20
    readings, _ = follow([frame(14 - 5 * time) for time in times], 10, np.diff(times))
    assert [one.time_to_collision_s for one in readings[1:]] == pytest.approx(2.8 - times[1:-1], rel=0.1)


def test_a_repeated_pair_repeats_the_reading_and_leaves_the_state():
    frames = [frame(depth) for depth in (14, 13.5, 13, 12.5)]
    readings, tracks = follow(frames, 10)
    image, objects = frames[-1]
    (again,), later = follow_objects(tracks, objects, (image, image), facts_of(0)._replace(is_repeated=True))
    assert later is tracks
    assert (again.moves, again.speed_m_s) == (True, readings[-1].speed_m_s)
    assert again.time_to_collision_s == pytest.approx(2.5, rel=0.1)


def test_a_car_that_cannot_be_matched_keeps_its_state_and_proposes_its_motion():
    frames = [frame(20 - 1.6 * at, -4, is_blank=at > 5) for at in range(8)]
    last, objects = follow(frames, 8)[0][-1], frames[-2][1]
    assert last.moves is True
    assert last.expected_body.shift == pytest.approx([0, 0, -1.6 / 10.4], abs=0.035)
    assert (
        mark_tracked(scene_of(objects), objects, [last], (HEIGHT, WIDTH), None).moving.sum()
        == objects.ids.sum()
    )
    np.testing.assert_array_equal(useful_labels(objects, [last]), objects.ids)


def test_a_small_parked_car_is_static_scene_whatever_the_pair_says():
    frames = [frame(33 - at, 3) for at in range(6)]
    last, objects = follow(frames, 10)[0][-1], frames[-2][1]
    assert useful_labels(objects, [last]) is None
    assert not mark_tracked(scene_of(objects, True), objects, [last], (HEIGHT, WIDTH), None).moving.any()


def test_an_object_that_was_never_measured_is_undecided_and_not_standing():
    frames, facts = [frame(12, is_blank=True)] * 2, facts_of(10)
    objects, readings = frames[0][1], follow(frames, 10)[0]
    (one,) = describe_objects(objects, readings, scene_of(objects), facts)
    assert (one.id, one.is_moving, one.is_motion_known, one.speed_m_s) == (7, None, False, None)
    assert (one.time_to_collision_s, one.distance_m) == (None, pytest.approx(12, rel=0.08))


def test_without_a_frame_rate_there_are_frames_but_no_seconds():
    (image1, objects), (image2, _), facts = frame(10), frame(9.5), facts_of(10)
    facts = facts._replace(travel=replace(facts.travel, duration_s=None))
    readings, _ = follow_objects({}, objects, (image1, image2), facts)
    (one,) = describe_objects(objects, readings, scene_of(objects), facts)
    assert (one.time_to_collision_s, one.speed_m_s) == (None, None)
    assert one.time_to_collision_frames == pytest.approx(20, rel=0.08)


def test_a_car_behind_the_hood_gets_no_distance_from_its_height():
    (image, objects), hood = frame(8), np.zeros((HEIGHT, WIDTH), bool)
    hood[100:] = True
    cut = Instances(objects.ids * ~hood, ("car",))
    assert follow_objects({}, cut, (image, image), facts_of(0)._replace(fixed=hood))[0][0].distance_m is None


def test_a_turn_of_the_camera_does_not_make_a_parked_car_move():
    rotation, facts, tracks = cv2.Rodrigues(np.array([0, 0.02, 0]))[0], facts_of(0), {}
    facts = facts._replace(travel=replace(facts.travel, camera=replace(CAMERA, rotation=rotation)))
    image, objects = frame(12)
    turned = cv2.warpPerspective(image, LENS @ rotation @ np.linalg.inv(LENS), (WIDTH, HEIGHT))
    for _ in range(4):
        (reading,), tracks = follow_objects(tracks, objects, (image, turned), facts)
    assert reading.moves is False


def test_the_track_of_a_lost_object_ends():
    image, _ = frame(12)
    _, tracks = follow([frame(12)] * 2, 0)
    counts = []
    for _ in range(6):
        _, tracks = follow_objects(
            tracks, Instances.empty(image.shape), (image, image), facts_of(0, LOST_S / 4)
        )
        counts.append(len(tracks))
    assert counts == [1, 1, 1, 1, 0, 0]


def follow_beside(own_m_s, name, lane=None, camera_m_s=8.0, right_m=-4.0, **changes):
    """Follow a vehicle in the next lane. Another vehicle, which is no longer seen, may have had a `lane`."""
    frames = [frame(depth, right_m) for depth in 20 + (own_m_s - camera_m_s) * np.arange(-4, 2) / 10]
    facts = facts_of(camera_m_s)._replace(down=None, **changes)
    tracks = {} if lane is None else {99: replace(follow(frames[:2], camera_m_s)[1][7], lane=lane)}
    for (image1, objects), (image2, _) in pairwise(frames):
        (reading,), tracks = follow_objects(
            tracks, replace(objects, classes=(name,)), (image1, image2), facts
        )
    return reading


@pytest.mark.parametrize(
    ("lane", "moves"),
    [(None, None), (Lane(-3.0, 2.0), True), (Lane(3.0, 2.0), None), (Lane(-3.0, 1.0), None)],
)
def test_an_oncoming_vehicle_of_uncertain_height_moves_if_another_has_driven_in_its_lane(lane, moves):
    assert follow_beside(-1.5, "van", lane, right_m=-3.0).moves is moves


def test_a_parked_car_does_not_follow_the_traffic_of_its_lane():
    assert not follow_beside(0, "car", Lane(-3.0, 2.0)).moves


@pytest.mark.parametrize("wrong", [0.75, 1.3])
def test_a_wrong_height_of_the_camera_does_not_change_the_verdicts(wrong):
    travel = facts_of(8 * wrong).travel
    assert not follow_beside(0, "car", travel=travel, is_height_stated=False).moves
    assert follow_beside(8, "car", travel=travel, is_height_stated=False).moves


def test_a_parked_car_stays_parked_while_its_outline_jitters():
    jitters = [0, 0, 0, 6, 7, 0, 7, 7, 7, 6, 0]
    readings, _ = follow([frame(22 - 0.8 * at, 2, jitter_px=px) for at, px in enumerate(jitters)], 8)
    assert [one.moves for one in readings[2:]] == [False] * 8


@pytest.mark.parametrize(
    ("classes", "expected_m"),
    [
        ("truck truck car car car", [24, 24, 24, 24, 12]),
        ("car car truck car bus car", [12] * 6),
        ("car truck car truck car truck", [12] * 6),
    ],
)
def test_the_size_of_an_object_follows_the_majority_of_its_labels(classes, expected_m):
    (image, objects), tracks, distances = frame(12), {}, []
    for name in classes.split():
        facts = facts_of(8)._replace(down=None)
        (reading,), tracks = follow_objects(tracks, replace(objects, classes=(name,)), (image, image), facts)
        distances.append(reading.distance_m)
    assert distances[1:] == pytest.approx(expected_m[1:], rel=0.08)


@pytest.mark.parametrize(
    ("right_m", "across_m_s", "meets"), [(-0.9, 0, True), (-4.4, 0, False), (-4.4, 3, True), (-0.9, 3, False)]
)
def test_only_a_car_whose_path_meets_the_camera_is_on_a_collision_course(right_m, across_m_s, meets):
    times = np.arange(-5, 2) / 10
    last = follow([frame(14 - 12 * time, right_m + across_m_s * time) for time in times], 8)[0][-1]
    assert last.time_to_collision_s == pytest.approx(14 / 12, rel=0.2)
    assert last.is_on_collision_course is meets


@pytest.mark.parametrize(("gap_m", "collides"), [(2.0, False), (0.5, True)])
@pytest.mark.parametrize("side", [-1, 1])
def test_a_near_car_that_shows_its_side_collides_only_within_the_corridor(gap_m, collides, side):
    depth_m, length_m = 2.0, 4.4
    inner, outer = side * gap_m / (depth_m + length_m), side * (gap_m + 1.8) / depth_m
    left, right = np.clip(LENS[0, 2] + FOCAL_PX * np.sort([inner, outer]), 0, WIDTH)
    mean = np.zeros(State.SIZE)
    mean[[State.APPROACH, State.DEPTH]] = -10, np.log(depth_m)
    track = Track(mean, 1e-4 * np.eye(State.SIZE))
    body = Body(LENS, np.eye(3), np.zeros(3), depth_m, length_m, inner)
    reading = estimate_from_track(
        track, KINDS["car"], np.array([left, 50, right, HEIGHT]), body, facts_of(8), []
    )
    assert reading.is_on_collision_course is collides


def test_a_fast_crossing_car_is_matched_in_its_first_pair():
    (reading,), _ = follow([frame(10, right_m=-2.0), frame(9.8, right_m=-0.5)], 2)
    assert reading.matched.shift[0] == pytest.approx(1.5 / 10, rel=0.05)


@pytest.mark.parametrize(("name", "bottom"), [("person", 75), ("car", 115)])
def test_the_marks_of_an_object_get_the_shape_of_its_mask_and_another_region_stays(name, bottom):
    ids = cv2.ellipse(np.zeros((HEIGHT, WIDTH), np.int32), (60, 60), (8, 30), 0, 0, 360, 1, -1)
    moving = np.zeros(ids.shape, bool)
    moving[25:bottom, 48:76] = moving[40:80, 80:] = True
    expected = moving.copy()
    expected[:, :80] = ids[:, :80] > 0
    outline_objects(moving, Instances(ids, (name,)), [Reading(None, None, None, None, None)])
    np.testing.assert_array_equal(moving, expected)


def test_a_shift_is_fitted_to_the_majority_of_the_matches():
    rng = np.random.default_rng(0)
    body = Body(
        LENS, cv2.Rodrigues(np.array([0.002, 0.01, 0]))[0], np.array([0.02, 0.001, -0.05]), 10, 4, 0.2
    )
    starts = rng.uniform((0.75 * WIDTH, 20), (WIDTH, 80), (40, 2))
    targets = body.targets(*starts.T).T + rng.normal(0, 0.05, (40, 2))
    targets[:12] += rng.uniform(4, 8, (12, 2))
    fitted = shift._fit_shift(body._replace(shift=np.zeros(3)), starts, targets, 0.15)
    np.testing.assert_allclose(fitted.mean, body.shift, atol=0.002)
    assert fitted.support == 28
    assert (np.abs(fitted.mean - body.shift) < 3 * fitted.covariance.diagonal() ** 0.5).all()
