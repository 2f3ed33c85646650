"""Stable ids, and masks between key frames."""

import io
from dataclasses import replace
from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.tracking.tracker import Tracker, moving_regions
from semraft.inference.objects.traffic import follow_source
from semraft.sample.instances import Instances
from tests.unit.inference.objects.drawn import CARS, SIZE
from tests.unit.inference.objects.passing_cars import frame, track_map


@pytest.mark.parametrize("every", [1, 3])
def test_objects_keep_their_ids_and_follow_the_images(every):
    asked, tracker = [], Tracker()
    source = SimpleNamespace(
        description="",
        fingerprint="",
        finish=list,
        every=every,
        skipped=frozenset(),
        instances=lambda number, _: asked.append(number) or frame(number)[1],
    )
    for number in range(8):
        image, _, true = frame(number)
        found = follow_source(source, tracker, number, image)
        assert np.mean(track_map(found) != true) < 0.1 * np.mean(true > 0)
        assert dict(zip(found.track_ids.tolist(), found.classes, strict=True)) == {1: "car", 2: "bus"}
    assert asked == list(range(0, 8, every))


def test_a_missed_object_gets_its_id_back_and_a_cut_does_not():
    tracker = Tracker()
    tracker.update(*frame(0)[:2])
    assert tracker.update(frame(1)[0], Instances.empty(SIZE)).count == 0
    assert tracker.update(frame(2)[0], None).count == 0
    assert tracker.update(*frame(3)[:2]).track_ids.tolist() == [2, 1]
    tracker.reset()
    assert tracker.update(*frame(4)[:2]).track_ids.tolist() == [3, 4]


@pytest.mark.parametrize(("misses", "ids"), [(3, [1, 2]), (4, [3, 4])])
def test_a_track_ends_after_three_misses(misses, ids):
    tracker, (image, found, _) = Tracker(), frame(0)
    tracker.update(image, found)
    for _ in range(misses):
        tracker.update(image, Instances.empty(SIZE))
    assert tracker.update(image, found).track_ids.tolist() == ids


@pytest.mark.parametrize(("name", "keeps_shape"), [("person", True), ("car", False)])
def test_only_the_mask_of_a_vehicle_is_sheared_by_its_flow(name, keeps_shape):
    image, ids = np.zeros((180, 320, 3), np.uint8), np.zeros((180, 320), np.int32)
    ids[40:140, 100:140] = 1
    flow = np.zeros((180, 320, 2), np.float32)
    flow[..., 0] = 2 + (np.arange(180)[:, None] - 90) / 25  # The legs swing forward.
    tracker = Tracker()
    tracker.update(image, Instances(ids, (name,)))
    for _ in range(10):
        carried = tracker.update(image, None, flow)
    left, top, right, bottom = carried.boxes[0]
    assert (left + right) / 2 == pytest.approx(140, abs=3)
    assert (carried.ids[top:bottom, left:right].mean() > 0.95) == keeps_shape


def test_the_users_track_ids_are_kept():
    tracker = Tracker()
    tracker.update(frame(0)[0], replace(frame(0)[1], track_ids=np.array([40, 0])))
    assert sorted(tracker.update(frame(1)[0], None).track_ids) == [0, 40]
    assert tracker.update(
        frame(2)[0], replace(frame(2)[1], track_ids=np.array([9, -1]))
    ).track_ids.tolist() == [9, 0]


def test_track_ids_that_begin_after_generated_ones_are_reported():
    tracker = Tracker()
    image, found = frame(0)[:2]
    tracker.update(image, found)
    with pytest.warns(UserWarning, match="ids 1 to 2"):
        tracker.update(image, replace(found, track_ids=np.array([2, -1])))


def test_a_restored_tracker_continues_exactly():
    tracker, file = Tracker(), io.BytesIO()
    tracker.update(frame(0)[0], replace(frame(0)[1], scores=np.array([0.9, 0.7])))
    tracker.update(frame(1)[0], None)
    np.savez(file, **tracker.state())
    restored = Tracker.from_state(np.load(io.BytesIO(file.getvalue())))
    for image, detections in ((frame(2)[0], None), frame(3)[:2]):
        np.testing.assert_equal(
            vars(restored.update(image, detections)), vars(tracker.update(image, detections))
        )


def test_moving_regions_are_those_without_a_label():
    moving = cv2.dilate(CARS, np.ones((3, 3))) > 0
    moving[0, 0] = True
    assert moving_regions(moving).count == 2
    assert moving_regions(moving, Instances((CARS == 1).astype(np.int32))).boxes.tolist() == [
        [15, 43, 57, 77]
    ]
