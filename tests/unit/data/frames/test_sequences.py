"""Pairs by time stamps and by the names that annotation tools give to frames."""

import hashlib
import uuid
from datetime import datetime, timedelta
from itertools import accumulate
from pathlib import Path

import numpy as np
import pytest

from semraft.data.frames import consecutive


def first_frames(names):
    """Return the index of the first frame of each pair, and check that its partner is the next name."""
    paths = [Path(f"{name}.png") for name in names]
    pairs = [pair for sequence in consecutive(sorted(paths)) for pair in sequence]
    assert all(paths.index(other) == paths.index(one) + 1 for one, other in pairs)
    return sorted(paths.index(one) for one, _ in pairs)


JITTER_MS = (100 + np.random.default_rng(0).uniform(-20, 20, 12)).tolist()
STEPS_MS = {
    "jitter": (JITTER_MS, []),
    "two drives": ([*JITTER_MS[:3], 600_000, *JITTER_MS[3:6]], [3]),
    "a dropped frame": ([*JITTER_MS[:7], 200, *JITTER_MS[7:]], [7]),
    "two dropped frames": ([100, 100, 200, *[100] * 4, 200, 100, 100], [2, 7]),
    "mostly long steps": ([100, 100, 50] * 3, []),
    "mostly short steps": ([50, 50, 100] * 3, []),
    "an uneven rate and a gap": ([50, 50, 100] * 2 + [1000] + [50, 50, 100], [6]),
    "a change of rate": ([33] * 20 + [200] * 4, []),
    "bursts of two": ([100, 5000, 100, 9000, 100, 7000, 60_000, 100], [1, 3, 5, 6]),
}
START = datetime(2024, 4, 30, 23, 59, 59, 700_000)
UNIX_MS = 1_600_000_000_700
FORMATS = {
    "nanoseconds": lambda ms: f"{round((UNIX_MS + ms) * 1000) * 1000}",
    "nuScenes": lambda ms: f"n015-2018-07-24-11-22-45+0800__CAM_FRONT__{round((UNIX_MS + ms) * 1000)}",
    "seconds without trailing zeros": lambda ms: f"{round(UNIX_MS + ms) / 1000}",
    "ROS": lambda ms: "{}_{:09d}".format(*divmod(round(UNIX_MS + ms) * 10**6, 10**9)),
    "simulation time": lambda ms: f"{9.7 + ms / 1000:.3f}",
    "clock": lambda ms: f"{START + timedelta(milliseconds=ms):%Y-%m-%d_%H-%M-%S.%f}",
    "compact clock": lambda ms: f"IMG_{START + timedelta(milliseconds=ms):%Y%m%d_%H%M%S_%f}"[:-3],
}


@pytest.mark.parametrize("style", FORMATS)
@pytest.mark.parametrize("timing", STEPS_MS)
def test_time_stamps_tolerate_uneven_steps_but_not_gaps(timing, style):
    steps_ms, gaps = STEPS_MS[timing]
    names = [FORMATS[style](ms) for ms in accumulate(steps_ms, initial=0)]
    assert first_frames(names) == [at for at in range(len(steps_ms)) if at not in gaps]


@pytest.mark.parametrize(
    ("numbers", "expected"),
    [
        ([294, 576, 1016, 1236, 1751], []),
        ([0, 33, 67, 100, 200, 233], [0, 1, 2, 4]),
        ([0, 1, 3, 4, 6, 7], [0, 2, 4]),
        ([0, 5, 10, 20, 25], [0, 1, 3]),
        ([0, 2, 5, 7, 10], [0, 1, 2, 3]),
        ([2_000_001, 2_000_002, 2_000_004, 2_000_005, 2_000_007], [0, 2]),
    ],
)
def test_frame_numbers_need_a_regular_step(numbers, expected):
    assert first_frames([f"frame_{number:06d}" for number in numbers]) == expected


def digest(number):
    return hashlib.sha256(bytes([number])).hexdigest()


TOOLS = {
    "Label Studio": lambda n: f"{digest(n)[:8] if n != 2 else '12345678'}-frame_{n:04d}",
    "Roboflow": lambda n: f"clip_mp4-{n}_jpg.rf.{digest(n)[:32]}",
    "UUID": lambda n: f"{uuid.UUID(digest(n)[:32])}_{n:06d}",
    "running number": lambda n: f"{n + 40:06d}_frame_{n:04d}",
    "number and time": lambda n: f"{n:06d}_{1_600_000_000_000 + 100 * n + n % 3}",
    "BDD100K": lambda n: f"b1c66a42-6f7d68ca-{n:07d}",
    "a letter": lambda n: f"f{n:06d}",
}


@pytest.mark.parametrize("tool", TOOLS)
def test_hashes_and_running_numbers_do_not_split_a_sequence(tool):
    assert first_frames([TOOLS[tool](number) for number in range(6)]) == [0, 1, 2, 3, 4]


def test_a_hash_that_names_a_video_separates_sequences():
    assert first_frames([f"{digest(n // 3)[:8]}-{n:07d}" for n in range(6)]) == [0, 1, 3, 4]


def test_the_annotated_frames_of_cityscapes_are_not_pairs():
    assert first_frames([f"aachen_{scene:06d}_000019_leftImg8bit" for scene in range(4)]) == []


@pytest.mark.parametrize("name", ["frame_{}", "frame_{:g}", "frame_{:.3f}", "{:g}", "v1.2_cam0_t{}s"])
@pytest.mark.parametrize("step_s", [0.033, 0.05, 0.1, 0.25])
def test_decimal_numbers_are_ordered_by_their_value(name, step_s):
    names = [name.format(round(0.5 + number * step_s, 3)) for number in range(41) if number != 7]
    assert first_frames(names) == [number for number in range(39) if number != 6]


def test_a_few_decimal_numbers_are_ordered_by_their_value():
    assert first_frames(["frame_0.5", "frame_0.55", "frame_0.6"]) == [0, 1]


@pytest.mark.parametrize("name", ["take{}.{}", "take{}.{:02}", "take{}.{:04}", "gain0.{}5_{}"])
@pytest.mark.parametrize("count", [3, 9, 12])
def test_a_point_may_separate_a_scene_from_its_frame(name, count):
    names = [name.format(scene, frame + 1) for scene in (1, 2) for frame in range(count)]
    assert first_frames(names) == [number for number in range(2 * count - 1) if number != count - 1]
