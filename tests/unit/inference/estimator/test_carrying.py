"""A fast video solves a pair only when it must, and measures what moves in every pair."""

from functools import cache

import cv2
import numpy as np
import pytest
from benchmarks.tools.footage import Footage, Motion, drive

import semraft
from semraft.inference.estimator import step
from semraft.inference.estimator.carrying import schedule
from semraft.inference.estimator.carrying.schedule import Schedule
from semraft.inference.estimator.carrying.sources_numba import find_sources
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.jobs.jobs import contents, stop_at

SIZE = (180, 320)
CAMERA = {"field_of_view": 70, "camera_height": 1.5}


@cache
def street(index=4):
    footage = Footage(motion=Motion(speed=10.0, turn_rate=0.1), frames_per_s=30.0)
    return [pair.sample for pair in drive(1, index, SIZE, "val", frames=14, footage=footage)]


def frames_of(samples):
    return [samples[0].image1, *(sample.image2 for sample in samples)]


@pytest.fixture
def predict(monkeypatch):
    """Return the results of a stream, and the numbers of the pairs that were solved."""
    solve = step.solve
    solved = []

    def note(incoming, outgoing, views, predict_flow):
        solved.append(int(views.seen.pair.frames.name))
        return solve(incoming, outgoing, views, predict_flow)

    def run(frames, times_s=None, rate=30, fast=True):
        solved.clear()
        stream = semraft.Stream(semraft.load(), frames_per_s=rate, fast=fast, **CAMERA)
        times_s = times_s or [None] * len(frames)
        results = [stream.push(frame, time_s=time_s) for frame, time_s in zip(frames, times_s, strict=True)]
        return results[1:], list(solved)

    monkeypatch.setattr(step, "solve", note)
    return run


@pytest.mark.parametrize(
    ("durations_s", "solved"),
    [
        ([1 / 30] * 13, [0, 1, 2, 7, 12]),
        ([1001 / 30000] * 13, [0, 1, 2, 7, 12]),
        ([1 / 60] * 13, [0, 1, 2, 12]),
        ([1 / 10] * 6, [0, 1, 2, 3, 4, 5]),
        ([None] * 5, [0, 1, 2, 3, 4]),
        ([1 / 30] * 4 + [2 / 30] + [1 / 30] * 4, [0, 1, 2, 4, 5]),
    ],
)
def test_a_pair_is_due_after_a_sixth_of_a_second_or_a_dropped_frame(durations_s, solved):
    schedules = [Schedule()]
    for duration_s in durations_s:
        schedules.append(schedules[-1].followed_by(duration_s))
    assert [index for index, latest in enumerate(schedules[1:]) if latest.must_solve] == solved


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_out", "expected"),
    [pytest.param(True, [0, 1, 2, 7, 12], marks=pytest.mark.slow), (False, [0, 1, 2, 9])],
)
def test_a_flow_that_is_only_drawn_is_carried_further(has_out, expected, tmp_path, monkeypatch):
    video = write_clip(tmp_path / "a.mp4", frames_of(street()), options={"crf": "10"}, rate=30)
    solve = step.solve
    solved = []

    def note(incoming, outgoing, views, predict_flow):
        solved.append(int(views.seen.pair.frames.name[-6:]))
        return solve(incoming, outgoing, views, predict_flow)

    monkeypatch.setattr(step, "solve", note)
    out = tmp_path / "out" if has_out else None
    semraft.predict_files(semraft.load(), video, out, overlay=tmp_path / "flow.mp4", fast=True, **CAMERA)
    assert sorted(solved) == expected


def test_a_pole_hides_the_background_and_leaves_no_trail():
    flow = np.zeros((6, 20, 2), np.float32)
    nearness = np.zeros((6, 20), np.float32)
    flow[:, 5:8, 0], nearness[:, 5:8] = 6, 1
    sources = np.empty((2, 6, 20), np.float32)
    find_sources(flow, nearness, sources)
    warped = cv2.remap(nearness, *sources, cv2.INTER_LINEAR)
    np.testing.assert_array_equal(warped, np.roll(nearness, 6, axis=1))


def test_carried_pairs_have_all_outputs_and_nearly_the_accuracy_of_solved_ones(predict, monkeypatch):
    samples = street()
    results, solved = predict(frames_of(samples))
    assert solved == [0, 1, 2, 7, 12]
    monkeypatch.setattr(schedule, "MAX_SPAN_S", 0)
    references, solved = predict(frames_of(samples))
    assert solved == list(range(13))
    errors_px = []
    for sample, result, reference in list(zip(samples, results, references, strict=True))[3:]:
        assert result.scene.status == "driving"
        assert result.speed_m_s == reference.speed_m_s
        depths = result.scene.inverse_depth, reference.scene.inverse_depth
        is_measured = (depths[0] > 0) & (depths[1] > 0)
        assert is_measured.mean() > 0.2
        assert np.median(depths[0][is_measured] / depths[1][is_measured]) == pytest.approx(1, abs=0.03)
        flows = result.flow, reference.flow
        errors_px.append([np.linalg.norm(flow - sample.flow, axis=2)[sample.valid].mean() for flow in flows])
    carried_px, solved_px = np.mean(errors_px, axis=0)
    assert carried_px < solved_px + 0.1


@pytest.mark.parametrize("options", [{"rate": 10}, {"fast": False}])
def test_the_default_and_slow_footage_solve_every_pair(predict, options):
    assert predict(frames_of(street())[:7], **options)[1] == list(range(6))


@pytest.mark.parametrize("is_stamped", [True, False])
def test_a_dropped_frame_has_twice_the_flow(predict, is_stamped):
    samples = street()
    numbers = [0, 1, 2, 3, 4, 6, 7]
    frames = [frames_of(samples)[number] for number in numbers]
    results, _ = predict(frames, [number / 30 for number in numbers] if is_stamped else None)
    for index, factor in ((4, 2), (5, 1)):
        truth = samples[numbers[index]]
        lengths = [np.linalg.norm(flow[-40:-20], axis=2) for flow in (results[index].flow, truth.flow)]
        assert np.median(lengths[0] / lengths[1]) == pytest.approx(factor, rel=0.15)


@pytest.mark.filterwarnings("ignore:frames 4 and 5 are not refined")
def test_no_scene_is_carried_over_a_cut(predict):
    results, solved = predict(frames_of(street())[:5] + frames_of(street(2))[:3])
    assert results[4].is_cut
    assert solved == [0, 1, 2, 4, 5, 6]


@pytest.mark.parametrize(("side", "is_solved"), [(21, False), (70, True)])
def test_an_object_that_turns_back_between_solved_pairs_is_measured(predict, side, is_solved):
    noise = np.random.default_rng(0).integers(0, 256, (side // 3, side // 3, 3), np.uint8)
    texture = cv2.resize(noise, (side, side), interpolation=cv2.INTER_CUBIC)
    columns = [60, 62, 64, 66, 68, 66, 64]
    frames = [frame.copy() for frame in frames_of(street())[:7]]
    for frame, column in zip(frames, columns, strict=True):
        frame[60 : 60 + side, column : column + side] = texture
    results, solved = predict(frames)
    assert (4 in solved) == is_solved
    for index in (3, 4, 5):
        inner = results[index].flow[65 : 55 + side, columns[index] + 5 : columns[index] + side - 5]
        expected = columns[index + 1] - columns[index], 0
        assert np.median(np.linalg.norm(inner - expected, axis=2)) < 0.5


@pytest.mark.slow
def test_a_job_depends_neither_on_its_workers_nor_on_a_resume(tmp_path, monkeypatch):
    video = write_clip(tmp_path / "a.mp4", frames_of(street()), options={"crf": "10"}, rate=30)
    carry = step.carry
    carried = []
    monkeypatch.setattr(step, "carry", lambda *inputs: carried.append(carry(*inputs)) or carried[-1])

    def run(out, workers):
        options = {"formats": ["npy", "pairs", "depth", "moving"], "fast": True, "workers": workers, **CAMERA}
        semraft.predict_files(semraft.load(), video, tmp_path / out, **options)
        return contents(tmp_path / out)

    whole = run("whole", 1)
    assert sum(result is not None for result in carried) == 8
    solved = stop_at("a_000005", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        run("resumed", 3)
    before = len(solved)
    assert run("resumed", 2) == whole
    assert len(solved) - before == 8


def test_a_caller_may_change_the_result_that_the_next_pair_carries():
    def run(changes_results):
        stream = semraft.Stream(semraft.load(), frames_per_s=30, fast=True, **CAMERA)
        for frame in frames_of(street())[:6]:
            # With black bars, the result has the size of the carried scene.
            if (result := stream.push(np.pad(frame[10:], [(10, 0), (0, 0), (0, 0)]))) is None:
                continue
            scene = result.scene
            arrays = scene.flow, scene.confidence, scene.inverse_depth, scene.moving, scene.camera.translation
            latest = [array.copy() for array in arrays]
            for array in arrays if changes_results else ():
                array[:] = 0
        return latest

    np.testing.assert_equal(run(changes_results=True), run(changes_results=False))


@pytest.mark.parametrize(("side", "is_solved"), [(6, False), (30, True)])
def test_a_carried_pair_does_not_confirm_a_new_mark(predict, monkeypatch, side, is_solved):
    mark_tracked = step.mark_tracked

    def mark_falsely(scene, *inputs):
        scene = mark_tracked(scene, *inputs)
        calls.append(None)
        if len(calls) == 3:
            scene.moving[20 : 20 + side, 100 : 100 + side] = True
        return scene

    calls = []
    monkeypatch.setattr(step, "mark_tracked", mark_falsely)
    results, solved = predict(frames_of(street())[:6])
    assert (3 in solved) == is_solved
    assert not any(result.scene.moving[:70].any() for result in results)
