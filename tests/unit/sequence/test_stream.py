"""`semraft.Stream`, and the motions of its objects."""

import gc
import weakref

import numpy as np
import pytest

import semraft
from semraft.drive.motions import measure_objects
from semraft.geometry.types import CameraMotion, Scene
from semraft.notices import SemraftWarning
from semraft.objects import Instances
from tests.unit.sequence.drives import SIZE, drive_frames, drive_pairs


def test_a_stream_follows_objects_in_one_reused_buffer_and_keeps_no_old_results():
    stream, buffer = (
        semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0),
        np.zeros((*SIZE, 3), np.uint8),
    )
    results = []
    for pair in drive_pairs():
        buffer[:] = pair.sample.image1
        results.append(stream.push(buffer, objects=pair.sample.instances1))
    assert results.pop(0) is None
    tracks = {}
    for number, (result, pair) in enumerate(zip(results, drive_pairs(), strict=False)):
        sample = pair.sample
        assert (result.frame, result.scene.status, result.is_cut) == (number, "driving", False)
        error, motion = (
            np.linalg.norm(flow, axis=-1)[sample.valid] for flow in (result.flow - sample.flow, sample.flow)
        )
        assert np.median(error) < 0.3 * motion.mean()
        for one in result.objects:
            left, top, right, bottom = one.box
            if one.is_labeled and one.mask.sum() > 100:
                tracks.setdefault(sample.instances1[top:bottom, left:right][one.mask][0], []).append(one.id)
    assert max(map(len, tracks.values())) == 4
    assert all(len(set(ids)) == 1 for ids in tracks.values())
    old = weakref.ref(results[0].scene.flow)
    del results
    gc.collect()
    assert old() is None


def test_a_stream_survives_wrong_frames_and_warns_once_of_rejected_pairs():
    stream = semraft.Stream(
        semraft.raft_tiny(), lambda image: np.array([[5, 5, 40, 40]]), num_updates=1, frames_per_s=10
    )
    blank = np.zeros((64, 64, 3), np.uint8)
    assert stream.push(drive_frames()[0]) is None
    with pytest.raises(ValueError, match="frame: expected"):
        stream.push(blank[..., :2])
    with pytest.warns(SemraftWarning, match="another size"):
        assert stream.push(blank) is None
    with pytest.warns(SemraftWarning, match="frames 1 and 2"):
        stream.push(blank)
    (found,) = stream.push(blank).objects
    assert (found.is_moving, found.relative_flow) == (None, None)


@pytest.mark.parametrize(("depth_ratio", "frames"), [(0.95, 20), (1.0, None), (1.05, None)])
def test_the_motion_of_an_object_with_a_rough_label(depth_ratio, frames):
    y, x = np.indices((60, 80), np.float32)
    static = np.dstack([x - 40, y - 30]) / 10
    flow, moving, ids = static.copy(), np.zeros((60, 80), bool), np.zeros((60, 80), np.int32)
    moving[20:41, 10:31], ids[18:43, 8:33] = True, 1
    # The horizontal flow is stretched as on the side of a vehicle, which must not change the time.
    flow[moving] = np.dstack([3 + (x - 20) / 4, (y - 30) * (1 / depth_ratio - 1)])[moving]
    scene = Scene(
        flow=flow,
        confidence=np.ones_like(x),
        moving=moving,
        status="driving",
        reason="",
        has_road=True,
        camera=CameraMotion(np.eye(3), np.eye(3), np.array([0, 0, -1.0])),
        inverse_depth=np.full_like(x, 1 / 11),
        static_flow=static,
    )
    objects = Instances(ids, ("car",), track_ids=np.array([7]))
    (found,), _ = measure_objects(objects, scene, 10.0, {})
    assert (found.id, found.class_name, found.box, found.is_moving) == (7, "car", (8, 18, 33, 43), True)
    assert (*found.flow, *found.relative_flow) == pytest.approx((3, 0, 5, 0), abs=1e-4)
    assert found.time_to_collision_s == (frames and pytest.approx(frames / 10, rel=1e-3))
    # A label's size counts only if nothing hides a part of it.
    for nearer, is_measured in ((np.s_[45:55, 5:35], True), (np.s_[30:55, 20:35], False)):
        both = ids.copy()
        both[nearer] = 2
        assert bool(measure_objects(Instances(both), scene, 10.0, {})[1][1].sizes[-1]) == is_measured
    assert measure_objects(Instances(np.roll(ids, -8, axis=1)), scene, 10.0, {})[1][1].sizes == (0,)
