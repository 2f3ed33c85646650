"""Each stage of a drive reaches the results of a stream and its tables."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

import semraft
from semraft.data.frames import FramePair
from semraft.inference.estimator import history, observation, step
from semraft.inference.jobs import steps
from semraft.inference.writers.tables import TABLES
from tests.unit.inference.estimator.known_speeds import film
from tests.unit.inference.estimator.scene.street import CROSSING, street
from tests.unit.inference.jobs.drives import drive_pairs
from tests.unit.inference.jobs.pair_facts import facts_of

pytestmark = pytest.mark.extended


def push_all(pairs, has_labels=False, **options):
    first = pairs[0]
    options |= {"intrinsics": first.intrinsics, "camera_height": 1 / np.linalg.norm(first.road_plane)}
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=first.footage.frames_per_s, **options)
    stream.push(first.sample.image1, first.sample.instances1 if has_labels else None)
    return [stream.push(one.sample.image2, one.sample.instances2 if has_labels else None) for one in pairs]


def turn():
    return film("turn")[0][:6]


@cache
def labeled_turn():
    return push_all(turn(), has_labels=True)


def mean_error(results, select):
    errors = (
        np.linalg.norm(np.asarray(result.flow) - pair.sample.flow, axis=2)[select(pair.sample)].mean()
        for result, pair in zip(results, turn(), strict=True)
    )
    return np.mean(list(errors)[2:])


@pytest.mark.slow
def test_a_stream_beats_independent_pairs_on_pixels_that_leave_the_image(monkeypatch):
    def leaving(sample):
        return sample.valid & ~sample.valid_noc & ~sample.moving1

    results, alone = push_all(turn()), push_all(turn(), independent=True)
    assert mean_error(results, leaving) < 0.6 * mean_error(alone, leaving)
    for result, pair in list(zip(results, turn(), strict=True))[2:]:
        np.testing.assert_allclose(result.scene.camera.rotation, pair.rotation, atol=2e-3)
    monkeypatch.setattr(history, "use_known_depth", lambda known, scene, *images: (scene, None))
    assert mean_error(results, leaving) < 0.95 * mean_error(push_all(turn()), leaving)


@pytest.mark.parametrize("name", ["confirm_moving", "mark_tracked"])
def test_the_stages_that_correct_the_moving_pixels_decide_the_result(name, monkeypatch):
    def mark_all(*arguments):
        scene = original(*arguments)
        return replace(scene, moving=np.ones_like(scene.moving))

    original = getattr(step, name)
    monkeypatch.setattr(step, name, mark_all)
    sample, last = drive_pairs()[1].sample, push_all(drive_pairs()[:2], has_labels=True)[-1]
    assert last.scene.moving[sample.instances1 > 0].all()


@pytest.mark.parametrize("event", ["repeat", "gap", "cut"])
def test_the_memory_outlasts_a_repeated_frame_but_no_gap_or_cut(event):
    first, second = street(car_m=CROSSING)[:2]
    third = np.random.default_rng(0).integers(0, 255, first.shape, np.uint8) if event == "cut" else second
    feed = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)._feed
    sequence = steps.Steps(feed)
    counts = []
    for pair in (
        FramePair("0", first, second, "1"),
        FramePair("5" if event == "gap" else "1", second, third, "6"),
    ):
        task = sequence.track(sequence.observe(pair))
        sequence.conclude(task, sequence.solve(task))
        counts.append(len(sequence.state.estimator.traffic))
    assert counts[0] > 0
    assert counts[1] == (counts[0] if event == "repeat" else 0)
    resumed = steps.Steps(feed, sequence.state)
    task = resumed.track(resumed.observe(FramePair("6", third, first, "7")))
    assert len(task.incoming.traffic.result()) == counts[1]


def test_a_discovered_object_does_not_get_the_id_of_a_label():
    scene = street(car_m=CROSSING)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
    stream.push(
        scene.image1, semraft.Instances(np.int32(scene.objects == 2), track_ids=np.array([1_000_001]))
    )
    assert [one.id for one in stream.push(scene.image2).objects][:2] == [1_000_001, 1_000_002]


def test_the_tracks_learn_which_outlines_were_only_carried(monkeypatch):
    carried, follow = [], observation.follow_objects

    def record(earlier, objects, images, view):
        carried.append(bool(view.carried))
        return follow(earlier, objects, images, view)

    monkeypatch.setattr(observation, "follow_objects", record)
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
    for at, pair in enumerate(drive_pairs()[:4]):
        stream.push(pair.sample.image1, None if at == 1 else pair.sample.instances1)
    assert carried == [False, True, False]


def test_the_tracks_give_the_cars_of_a_turn_their_flow_speed_and_distance():
    assert mean_error(labeled_turn(), lambda sample: sample.valid & (sample.instances1 > 0)) < 1.2
    cars = [one for one in labeled_turn()[-1].objects if one.is_labeled and one.mask.sum() > 400]
    assert [one.is_moving for one in cars] == [True, True]
    for car in cars:
        left, top, right, bottom = car.box
        nearest_m = 1 / np.quantile(turn()[-1].inverse_depth[top:bottom, left:right][car.mask], 0.9)
        assert car.distance_m == pytest.approx(nearest_m, rel=0.4)


def test_the_table_of_objects_has_each_measure_in_its_column():
    measures = {"time_to_collision_frames": 30, "time_to_collision_s": 3, "distance_m": 12, "speed_m_s": 4}
    one = replace(labeled_turn()[-1].objects[0], **measures)
    (row,) = TABLES["objects"].rows(facts_of(objects=[one]))
    assert measures.items() <= dict(zip(TABLES["objects"].columns.split(), row, strict=True)).items()
