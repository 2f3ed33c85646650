"""Random access and calibration on footage of other codecs, rates and lengths."""

from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

import semraft
from semraft.data.frames import WHOLE, FramePairs
from semraft.data.frames.reading import open_pairs, pairs_at
from semraft.inference.calibrate import EFFORT
from semraft.inference.jobs.chapters import group_chapters
from semraft.inference.lens.calibration import lens_search, scale
from semraft.inference.lens.calibration.footage import Footage
from tests.unit.data.frames.clips import frame, number_of, write_clip

OPEN_GROUPS = "keyint=8:min-keyint=8:scenecut=0:bframes=3:b-adapt=0:open-gop=1"


@pytest.mark.parametrize(
    ("name", "codec", "options"),
    [
        ("a.mp4", "libx264", {"x264-params": OPEN_GROUPS}),
        ("a.mkv", "libx265", {"x265-params": f"{OPEN_GROUPS}:log-level=none:pools=none"}),
        ("a.ts", "mpeg2video", {"g": "9", "bf": "2"}),
    ],
)
def test_seeking_finds_the_same_frames_in_open_groups_of_pictures(tmp_path, name, codec, options):
    found = open_pairs([write_clip(tmp_path / name, list(map(frame, range(22))), codec, options, rate=25)])
    for at in range(5, 20):
        pairs = pairs_at(found, WHOLE, at, 2)
        assert [(pair.source, number_of(pair.image1)) for pair in pairs] == [(at, at), (at + 1, at + 1)]


def test_the_chapters_of_two_numbered_cameras_stay_apart():
    cameras = [[Path(f"cam{camera}_00{chapter}.mp4") for chapter in (1, 2)] for camera in (0, 1)]
    assert group_chapters([*cameras[0], *cameras[1]]) == cameras


@pytest.mark.parametrize(("time_s", "number"), [(4, 8), (9, 26), (10, 36)])
def test_a_known_speed_is_found_at_a_varying_frame_rate(tmp_path, monkeypatch, time_s, number):
    """The follower reports the number of each frame as its speed in km/h."""

    def observe(follower, image1, *others):
        travel = SimpleNamespace(speed_m_s=number_of(image1) / 3.6, speed_std_m_s=0.01)
        return SimpleNamespace(travel=travel)

    monkeypatch.setattr(scale.CameraFollower, "warm_up", lambda *arguments: None)
    monkeypatch.setattr(scale.CameraFollower, "observe", observe)
    times_ms = [*range(0, 8000, 500), *range(8000, 11000, 100)]
    video = write_clip(tmp_path / "a.mkv", list(map(frame, range(46))), times_ms=times_ms)
    with pytest.raises(ValueError, match=f"give {number} km/h"):
        semraft.calibrate(video, known_speed=(time_s, 50), field_of_view=80, camera_height=1.3)
    with pytest.raises(ValueError, match=r"0 to 10\.9 s"):
        semraft.calibrate(video, known_speed=(12, 50))


@pytest.mark.parametrize(("clips", "seconds"), [(600, 60), (100, 180), (5000, 10), (1, 36_000)])
@pytest.mark.parametrize("rate", [10, 30])
def test_long_footage_is_searched_in_windows_that_hold_a_turn(monkeypatch, clips, seconds, rate):
    scanned = []

    def scan(footage, window, stride):
        scanned.append((footage.frame_pairs.frames, len(window) / rate, len(window) // stride))
        return np.zeros(0)

    monkeypatch.setattr(lens_search, "_scan", scan)
    pairs = range(seconds * rate)
    footages = [Footage(FramePairs(frames=at, count=0), WHOLE, pairs, pairs, 1 / rate) for at in range(clips)]
    lens_search.measure_lens(semraft.Camera(size=(64, 96), intrinsics=np.eye(3)), footages, EFFORT, None)
    places, durations_s, frames = np.array(scanned).T
    assert durations_s.min() >= min(seconds, 20)
    assert 0.9 * EFFORT.scanned < frames.sum() <= EFFORT.scanned
    assert places.mean() == pytest.approx((clips - 1) / 2, rel=0.05)
