"""`semraft.Stream`, and the motions of its objects."""

import gc
import weakref
from concurrent.futures import Future
from unittest.mock import patch

import numpy as np
import pytest

import semraft
from semraft.inference.estimator import step
from semraft.inference.stream.labels import LabelFollower
from semraft.system.notices import SemraftWarning
from tests.unit.data.frames.clips import frame
from tests.unit.inference.jobs.drives import SIZE, drive_frames, drive_pairs


@pytest.mark.slow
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
    # These small frames have about 15 corners, so the first pairs do not show the direction of travel.
    assert {result.scene.status for result in results[2:]} == {"driving"}
    tracks = {}
    for number, (result, pair) in enumerate(zip(results, drive_pairs(), strict=False)):
        sample = pair.sample
        assert (result.frame, result.scene.is_rejected, result.is_cut) == (number, False, False)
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


@pytest.mark.extended
def test_a_working_size_leaves_all_results_in_the_pixels_of_the_frames():
    lens = np.array([[300.0, 0, SIZE[1]], [0, 300, SIZE[0]], [0, 0, 1]])
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0, max_side=SIZE[1], intrinsics=lens)
    doubled = np.ones((2, 2), np.uint8)
    for pair in drive_pairs():
        sample = pair.sample
        result = stream.push(np.kron(sample.image1, doubled[..., None]), np.kron(sample.instances1, doubled))
    sample, scene = drive_pairs()[-2].sample, result.scene
    assert scene.moving.shape == scene.inverse_depth.shape == (2 * SIZE[0], 2 * SIZE[1])
    np.testing.assert_allclose(scene.camera.intrinsics, lens, atol=1e-6)
    error = np.linalg.norm(result.flow[::2, ::2] / 2 - sample.flow, axis=2)[sample.valid]
    assert np.median(error) < 0.3 * np.linalg.norm(sample.flow, axis=2).mean()


@pytest.mark.extended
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


@pytest.mark.parametrize("objects", [None, lambda image: []])
def test_object_options_that_no_model_reads_are_reported(objects):
    with pytest.warns(SemraftWarning, match="object_options"):
        semraft.Stream(semraft.raft_tiny(), objects, object_options=semraft.ObjectOptions(min_score=0.9))


def test_options_of_files_are_reported_with_a_detector(monkeypatch):
    monkeypatch.setattr("semraft.inference.stream.stream.open_network_objects", lambda *_: None)
    options = semraft.ObjectOptions(objects_step=2, detect_every=2)
    with pytest.warns(SemraftWarning, match="objects_step"):
        semraft.Stream(semraft.raft_tiny(), "detect", object_options=options)


@pytest.mark.extended
def test_the_flow_of_a_cut_is_not_the_start_of_the_next_pair():
    model = semraft.raft_tiny()
    stream = semraft.Stream(model, start="previous", finish="none", num_updates=1)
    frames = frame(0), frame(0, scene=1), frame(1, scene=1)
    _, cut, after = map(stream.push, frames)
    assert cut.is_cut
    np.testing.assert_allclose(after.flow, semraft.predict(model, *frames[1:], num_updates=1), atol=1e-4)


@pytest.fixture
def impatient_stream(monkeypatch):
    """A stream after its first pair, which raises a TimeoutError where it would wait for an earlier pair."""
    result = Future.result
    monkeypatch.setattr("semraft.ops.kernels.side_tasks.count_spare_threads", lambda: 0)
    monkeypatch.setattr(Future, "result", lambda self: result(self, timeout=0))
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0)
    for number in range(2):
        stream.push(drive_frames()[number], time_s=number / 10)
    return stream


@pytest.mark.extended
@pytest.mark.parametrize(
    ("owner", "name"), [(LabelFollower, "find"), (step, "choose"), (step, "describe_motions")]
)
def test_a_stream_continues_after_an_interrupted_step(impatient_stream, owner, name):
    with patch.object(owner, name, side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        impatient_stream.push(drive_frames()[2])
    result = impatient_stream.push(drive_frames()[3])
    assert (result.frame, result.scene.status) == (2, "driving")


@pytest.mark.extended
@pytest.mark.filterwarnings("error::semraft.SemraftWarning")
def test_a_stream_continues_after_warnings_that_are_errors(impatient_stream):
    frames = drive_frames()
    with pytest.raises(SemraftWarning, match="time_s"):
        impatient_stream.push(frames[2], time_s=0.1)
    assert impatient_stream.push(frames[3], time_s=0.2).frame == 2
    with pytest.raises(SemraftWarning, match="another size"):
        impatient_stream.push(frames[4][:80])
    assert impatient_stream.push(frames[5][:80]) is None
