"""What is derived from a frame only once, and the arrays of a scene that are resized on demand."""

import copy
import dataclasses
import pickle
import weakref
from itertools import islice

import numpy as np
import pytest

import semraft
from semraft.inference.estimator import views
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.correspondence import matching
from semraft.sample.geometry import types
from tests.unit.inference.jobs.drives import SIZE, drive_pairs, turning_pairs


@pytest.mark.extended
def test_a_stream_computes_the_features_of_each_frame_once_with_the_same_result(monkeypatch):
    calls, normalize = [], matching.normalize_contrast
    monkeypatch.setattr(matching, "normalize_contrast", lambda *given: calls.append(1) or normalize(*given))

    # A frame is converted again if the gain changes.
    monkeypatch.setattr(
        "semraft.inference.estimator.scene.picture.quality.measure_levels", lambda _: Levels(0, 110, 110)
    )

    def last_flow():
        stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0)
        return [stream.push(pair.sample.image1) for pair in islice(drive_pairs(), 4)][-1].flow

    flow = last_flow()
    assert len(calls) == 4
    for module in ("inference.estimator.observation", "inference.lens.pinhole"):
        monkeypatch.setattr(f"semraft.{module}.enable_cache", lambda *_: None)
    np.testing.assert_array_equal(last_flow(), flow)
    assert len(calls) == 4 + 6


@pytest.fixture
def scene():
    ones = np.ones((4, 6), np.float32)
    return types.Scene(
        flow=np.dstack([ones, ones]),
        confidence=ones / 2,
        moving=ones > 0,
        status="driving",
        reason="",
        has_road=False,
        camera=None,
        inverse_depth=ones / 4,
        static_flow=np.dstack([3 * ones, ones]),
    )


def test_a_resized_scene_computes_an_array_once_and_only_if_it_is_read(scene, monkeypatch):
    fixed = np.arange(8)[:, None].repeat(18, axis=1) == 7
    large, calls, interpolate = scene.resized((8, 18), fixed, on_demand=True), [], types.interpolate
    monkeypatch.setattr(types, "interpolate", lambda *given: calls.append(1) or interpolate(*given))
    assert large.confidence is large.confidence
    assert len(calls) == 1
    fields = large.flow, large.static_flow, large.confidence, large.inverse_depth, large.moving
    assert [one[0, 0].tolist() for one in fields] == [[3, 2], [9, 2], 0.5, 0.25, True]
    assert [one[7, 0].tolist() for one in fields] == [[0, 0], [0, 0], 1, 0, False]
    assert not hasattr(large, "depth")


@pytest.mark.parametrize(
    "duplicate", [copy.copy, copy.deepcopy, dataclasses.replace, lambda one: pickle.loads(pickle.dumps(one))]
)
def test_a_copy_of_a_resized_scene_has_all_its_arrays(scene, duplicate):
    assert duplicate(scene.resized((8, 12), on_demand=True)).static_flow[7, 11].tolist() == [6, 2]


def test_a_users_small_copy_of_a_scene_does_not_keep_the_large_one_alive(scene):
    large = dataclasses.replace(scene, confidence=scene.confidence.copy())
    small, gone = large.resized((2, 3)), weakref.ref(large.confidence)
    del large
    assert gone() is None
    assert small.confidence[0, 0] == 0.5


@pytest.mark.extended
def test_a_user_may_draw_on_the_frame_of_a_detector_and_change_the_camera_of_a_result():
    def last_result(edits):
        def detect(image):
            image[: 40 * edits] = 255

        stream = semraft.Stream(
            semraft.load(), detect, fast=True, frames_per_s=20.0, field_of_view=80, camera_height=1.3
        )
        for pair in islice(turning_pairs(), 4):
            if (result := stream.push(pair.sample.image1)) and edits:
                result.scene.camera.translation[:] *= -5
                result.scene.camera.rotation[:] = np.eye(3)
        return result

    plain, edited = last_result(False), last_result(True)
    assert edited.speed_m_s == plain.speed_m_s > 0
    np.testing.assert_array_equal(edited.flow, plain.flow)


@pytest.mark.extended
def test_the_mask_stays_fixed_if_the_only_label_is_too_small_to_be_used(monkeypatch):
    monkeypatch.setattr(views, "useful_labels", lambda *_: None)
    mask = np.indices(SIZE).sum(axis=0) > 220
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0, mask=mask)
    for pair in islice(drive_pairs(), 4):
        result = stream.push(pair.sample.image1, np.array([[10, 20, 16, 26]]))
    assert not result.flow[mask].any()
    assert (result.scene.confidence[mask] == 1).all()
