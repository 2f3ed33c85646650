"""`predict_video` yields the results of a job, and each result draws its overlay."""

import gc
import threading
import weakref
from contextlib import ExitStack, contextmanager
from itertools import islice

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.frames import decoding
from semraft.data.frames.reading import single_frames
from semraft.data.frames.video import open_video
from semraft.inference.jobs.steps import Steps
from semraft.storage.table_rows import read_table
from semraft.system.thread_limits import one_blas_thread, one_opencv_thread
from tests.torch_state import with_threads
from tests.unit.data.frames.clips import frame, number_of, write_clip
from tests.unit.inference.corridor import corridor
from tests.unit.inference.jobs.drives import drive_frames, write_folder
from tests.unit.inference.jobs.jobs import Shift

OPTIONS = {"fast": True, "field_of_view": 70, "camera_height": 1.5}


@pytest.fixture
def clip(tmp_path):
    return write_clip(tmp_path / "a.mp4", [frame(number) for number in range(30)])


@pytest.mark.slow
def test_the_results_are_those_of_the_command_even_if_the_caller_changes_them(tmp_path):
    video = write_clip(tmp_path / "a.mp4", corridor("clean", 13).frames, options={"crf": "10"}, rate=30)
    model = semraft.load()
    out = tmp_path / "out"
    overlay = tmp_path / "flow.mp4"
    semraft.predict_files(model, video, out, formats=["npy", "pairs"], overlay=overlay, workers=1, **OPTIONS)
    expected = zip(sorted(out.glob("*.npy")), read_table(out / "a_pairs.csv"), strict=True)
    pictures = single_frames([overlay]).frames
    results = semraft.predict_video(model, video, workers=2, **OPTIONS)
    for result, (file, row), picture in zip(results, expected, pictures, strict=True):
        np.testing.assert_array_equal(result.flow, np.load(file))
        assert result.frame == int(row["frame"])
        assert result.speed_m_s == pytest.approx(float(row["speed_m_s"]), abs=0.01)
        errors = [np.abs(image - picture.image.astype(int)).mean() for image in drawn_twice(result)]
        assert errors[0] < errors[1] / 2
        for array in (result.flow, result.image, result.scene.flow, result.scene.moving):
            array[:] = 0


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize("fast", [pytest.param(False, marks=pytest.mark.slow), True])
def test_several_pairs_at_once_give_the_results_of_a_stream(tmp_path, monkeypatch, fast):
    monkeypatch.setattr(Steps, "warm_up", lambda *_: None)  # A stream cannot look ahead.
    frames = drive_frames(frames=9)
    frames = [*frames[:4], frames[3], *frames[4:7], *drive_frames(index=1)[:3]]
    options = OPTIONS | {"fast": fast, "frames_per_s": 30}
    stream = semraft.Stream(semraft.load(), **options)
    with one_opencv_thread(), one_blas_thread(), with_threads(1):
        expected = [stream.push(image, time_s=number / 30) for number, image in enumerate(frames)][1:]
    results = semraft.predict_video(
        semraft.load(), write_folder(tmp_path / "a", frames), workers=3, **options
    )
    for result, wanted in zip(results, expected, strict=True):
        np.testing.assert_allclose(result.flow, wanted.flow, atol=1e-3)
        np.testing.assert_array_equal(result.scene.moving, wanted.scene.moving)
        assert [(motion.id, motion.box) for motion in result.objects] == [
            (motion.id, motion.box) for motion in wanted.objects
        ]
    assert any(result.is_repeated for result in expected)
    assert any(result.is_cut for result in expected)
    assert any(result.objects for result in expected)


def drawn_twice(result):
    return result.draw_overlay(), result.draw_overlay(result.color_scale_px / 10)


def test_a_range_keeps_the_numbers_and_the_times_of_the_video(clip):
    results = list(semraft.predict_video(Shift(2.0), clip, cut=(4, 8, 2), finish="none"))
    assert [(result.frame, result.time_s) for result in results] == [(4, 0.4), (6, pytest.approx(0.6))]
    assert [number_of(result.image) for result in results] == [4, 6]
    assert (results[0].flow == 2).all()
    assert results[0].color_scale_px == results[1].color_scale_px == pytest.approx(np.hypot(6, 2), rel=0.2)


def test_only_a_few_pairs_are_held_and_closing_ends_the_work(clip):
    model = Shift()
    threads = threading.active_count(), cv2.getNumThreads()
    results = semraft.predict_video(model, clip, finish="none", workers=2)
    flows = [weakref.ref(next(results).flow) for _ in range(10)]
    gc.collect()
    assert not any(flow() is not None for flow in flows)
    results.close()
    assert len(model.calls) <= 14
    assert (threading.active_count(), cv2.getNumThreads()) == threads
    assert [path.name for path in clip.parent.iterdir()] == ["a.mp4"]


@pytest.mark.extended
@pytest.mark.parametrize("taken", [0, 2])
def test_leaving_the_loop_closes_the_video_without_the_garbage_collector(clip, monkeypatch, taken):
    opened = []

    @contextmanager
    def counted(*arguments):
        with open_video(*arguments) as parts, ExitStack() as stack:
            opened.append(None)
            stack.callback(opened.pop)
            yield parts

    monkeypatch.setattr(decoding, "open_video", counted)
    gc.disable()
    try:
        results = semraft.predict_video(semraft.load(), clip, workers=2, **OPTIONS)
        assert len(list(islice(results, taken))) == taken
        assert opened
        results.close()
        assert not opened
    finally:
        gc.enable()


def test_a_bad_input_is_refused_by_the_call(tmp_path):
    with pytest.raises(ValueError, match=r"absent\.mp4"):
        semraft.predict_video(Shift(), tmp_path / "absent.mp4")
    with pytest.raises(ValueError, match=r"one\.mp4 has no pair"):
        semraft.predict_video(Shift(), write_clip(tmp_path / "one.mp4", [frame(0)]))


def test_missing_frames_are_reported(tmp_path):
    times_ms = [0, 100, 200, 300, 800, 900]
    video = write_clip(tmp_path / "a.mp4", [frame(number) for number in range(6)], times_ms=times_ms)
    with pytest.warns(semraft.SemraftWarning, match="frames are missing"):
        assert len(list(semraft.predict_video(Shift(), video, finish="none"))) == 5


@pytest.fixture
def folder(tmp_path):
    return write_folder(tmp_path / "frames", [frame(number) for number in range(16)])


def test_the_caller_may_change_the_working_directory(folder, monkeypatch):
    monkeypatch.chdir(folder.parent)
    results = semraft.predict_video(Shift(), "frames", finish="none", workers=1)
    next(results)
    monkeypatch.chdir(folder)
    assert [result.frame for result in results] == list(range(1, 15))


def test_lost_frames_raise_an_error_after_the_readable_pairs(folder):
    broken = sorted(folder.iterdir(), key=lambda file: (len(file.name), file.name))[7]
    broken.write_bytes(broken.read_bytes()[:60])
    results = semraft.predict_video(Shift(), folder, finish="none")
    assert [result.frame for result in islice(results, 13)] == [*range(6), *range(8, 15)]
    with pytest.raises(ValueError, match=broken.name):
        next(results)


def test_a_result_that_was_stored_without_its_image_explains_why_it_cannot_be_drawn():
    flow = np.zeros((64, 96, 2), np.float32)
    with pytest.raises(ValueError, match="without its image"):
        semraft.StreamResult(frame=0, flow=flow, scene=None, objects=[], is_cut=False).draw_overlay()


def test_the_result_of_a_stream_draws_itself_at_a_given_scale():
    stream = semraft.Stream(Shift(4.0), finish="none")
    gray = np.full((64, 96, 3), 100, np.uint8)
    *_, result = map(stream.push, (gray, gray))
    own, pale = (np.ptp(result.draw_overlay(scale_px)[20, 20]) for scale_px in (None, 60))
    assert own > 100 > 20 > pale
    with pytest.raises(ValueError, match="scale_px"):
        result.draw_overlay(-1)


@pytest.mark.parametrize("size", [(2, 640), (10, 16), (200, 62)], ids=str)
def test_a_thin_video_is_rejected_with_its_size(tmp_path, size):
    video = write_clip(tmp_path / "a.mp4", 3 * [np.zeros((*size, 3), np.uint8)])
    with pytest.raises(ValueError, match=f"a: the frames are {size[1]}x{size[0]}"):
        semraft.predict_files(Shift(), video, overlay=tmp_path / "flow.mp4", fast=True)
