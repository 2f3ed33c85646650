"""Each pair has its own start and duration, from a video's stamps, the file names or a stated rate."""

import numpy as np
import pytest

from semraft.data.frames import Cut, frame_pairs, single_frames
from semraft.data.frames.reading import open_pairs, pairs_at
from tests.unit.data.frames.clips import number_of, write_clip
from tests.unit.data.frames.timed_clips import FRAMES, REORDERED, assert_times, open_clip, write_files

RAW_HEVC = {"codec": "libx265", "options": {"x265-params": "log-level=none:pools=none:vui-timing-info=0"}}


@pytest.mark.parametrize("name", ["a.mp4", "a.mkv", "a.ts"])
def test_a_variable_rate_gives_each_pair_its_own_times(tmp_path, name):
    times_ms = [0, 50, 100, 150, 200, 250, 300, 350, 500, 650, 800, 950]
    path = write_clip(tmp_path / name, FRAMES, options=REORDERED, times_ms=[700 + t for t in times_ms])
    found, times_s = frame_pairs([path]), np.divide(times_ms, 1000)
    assert (found.frames_per_s, found.gaps) == (pytest.approx(20), "")
    assert_times(pairs_at(found, Cut(), 7, 2), times_s, [7, 8])
    assert_times(found.pairs, times_s)
    assert_times(frame_pairs([path], Cut(3, 10, 3)).pairs, times_s, [3, 6], every=3)


@pytest.mark.parametrize("name", ["a.avi", "a.h264", "a.mpg"])
def test_reordered_frames_without_their_own_stamps_get_the_rate_of_the_header(tmp_path, name):
    path = write_clip(tmp_path / name, FRAMES, options=REORDERED)
    assert_times(frame_pairs([path]).pairs, np.arange(12) / 10)


def test_a_pair_spans_a_dropped_frame_but_not_a_pause(tmp_path):
    times_ms = [50 * n + 50 * (n > 2) + 60_000 * (n > 5) for n in range(12)]
    path = write_clip(tmp_path / "a.mkv", FRAMES, options=REORDERED, times_ms=times_ms)
    found = frame_pairs([path])
    assert_times(found.pairs, np.divide(times_ms, 1000), [0, 1, 2, 3, 4, 6, 7, 8, 9, 10])
    assert (found.count, found.damaged, found.frames_per_s) == (10, 0, pytest.approx(20))
    assert "2 places" in found.gaps
    assert "60.05 s after frame 5" in found.gaps
    assert not frame_pairs([path], Cut(6, 11)).gaps
    stated = open_pairs([path], frames_per_s=25.0)
    assert_times(stated.pairs, np.arange(12) / 25)
    assert "2 gaps" in stated.gaps


def test_stamps_in_whole_milliseconds_add_no_jitter(tmp_path):
    path = write_clip(tmp_path / "a.mkv", FRAMES, rate=30)
    assert_times(frame_pairs([path]).pairs, np.arange(12) / 30)


def test_a_restarted_clock_continues(tmp_path):
    parts = [write_clip(tmp_path / f"{n}.ts", FRAMES[n : n + 6], options=REORDERED) for n in (0, 6)]
    (tmp_path / "a.ts").write_bytes(b"".join(part.read_bytes() for part in parts))
    found = frame_pairs([tmp_path / "a.ts"])
    assert (found.frames_per_s, found.gaps) == (pytest.approx(10), "")
    assert_times(found.pairs, np.arange(12) / 10)


def test_an_unknown_rate_gives_no_times_and_a_notice(tmp_path):
    video = write_clip(tmp_path / "a.hevc", FRAMES[:3], **RAW_HEVC)
    for path in (video, write_files(tmp_path / "frames", ["0007", "0008", "0009"])):
        clip = open_clip(path)
        assert [(*clip.position(p), p.duration_s) for p in clip.frame_pairs.pairs] == [
            (n, None, None) for n in (0, 1)
        ]
        assert "frames_per_s" in clip.frame_pairs.notices[0]
        clip = open_clip(path, frames_per_s=20.0)
        assert_times(clip.frame_pairs.pairs, [0, 0.05, 0.1])
        assert not clip.frame_pairs.notices


def test_an_implausible_rate_is_reported(tmp_path):
    path = write_clip(tmp_path / "a.mkv", FRAMES, times_ms=range(12))
    assert "1000 frames/s" in open_clip(path).frame_pairs.notices[0]
    assert not open_clip(path, frames_per_s=30.0).frame_pairs.notices


START_NS = 1_700_000_000_812_345_678
NAMES = {
    "ros without zeros": lambda ns: "cam_{}.{}".format(*divmod(START_NS + ns, 10**9)),
    "ros with an underscore": lambda ns: "{}_{}".format(*divmod(START_NS + ns, 10**9)),
    "ros in a simulation": lambda ns: "{}.{}".format(*divmod(12_800_000_000 + ns, 10**9)),
    "microseconds without zeros": lambda ns: "{}.{}".format(*divmod((START_NS + ns) // 1000, 10**6)),
    "clock without zeros": lambda ns: "20240501_1200{}_{}".format(*divmod(10_800 + ns // 10**6, 1000)),
    "unix without last zeros": lambda ns: str(round(1_700_000_000.8 + ns / 1e9, 3)),
    "seconds without last zeros": lambda ns: str(round(0.8 + ns / 1e9, 3)),
    "seconds": lambda ns: f"{12.8 + ns / 1e9:.3f}",
    "unix milliseconds": lambda ns: str((START_NS + ns) // 10**6),
    "unix tenths of microseconds": lambda ns: str((START_NS + ns) // 100),
    "nanoseconds since another day": lambda ns: f"front_{315_969_904_359_876_000 + ns}",
    "microseconds since the boot": lambda ns: str(123_456_789 + ns // 1000),
    "clock": lambda ns: f"12-01_12-00-{10.8 + ns / 1e9:.3f}",
}


@pytest.mark.parametrize("style", NAMES)
def test_the_names_of_files_give_their_times(tmp_path, style):
    times_ms = [0, 50, 100, 150, 200, 250, 300, 350, 600, 650, 700, 750]
    found = frame_pairs([write_files(tmp_path, [NAMES[style](ms * 10**6) for ms in times_ms])])
    assert_times(found.pairs, np.divide(times_ms, 1000), [0, 1, 2, 3, 4, 5, 6, 8, 9, 10])
    assert found.timing.frames_per_s == pytest.approx(20)


@pytest.mark.parametrize(
    "style",
    [
        "1.{}",
        "20240501{:05}",
        "2024-05-01_12-00-59_{:04}",
        "{:07}000",
        "20240501_120059_{:03}",
        "20240501_120059_{:06}",
    ],
)
def test_a_counter_is_not_a_time(tmp_path, style):
    found = frame_pairs([write_files(tmp_path, [style.format(n + 1) for n in range(12)])])
    assert [(number_of(pair.image1), pair.time_s) for pair in found.pairs] == [(n, None) for n in range(11)]


def test_a_stated_rate_counts_the_files_that_are_missing(tmp_path):
    folder = write_files(tmp_path, [f"f{n}" for n in (10, 15, 20, 35, 40)])
    assert_times(open_pairs([folder], frames_per_s=10.0).pairs, [0, 0.1, 0.2, 0.5, 0.6], [0, 1, 3])


@pytest.mark.parametrize(
    ("name", "style"), [("times.txt", "{:e}\n"), ("timestamps.txt", "2011-09-26 13:10:{:012.9f}\n")]
)
def test_the_list_of_times_beside_kitti_frames_is_read(tmp_path, name, style):
    folder = write_files(tmp_path / "data", ["000002", "000003", "000004"])
    (tmp_path / name).write_text("".join(map(style.format, (1, 1.1, 1.2, 1.304, 1.407, 1.5))))
    assert_times(frame_pairs([folder]).pairs, [0, 0.104, 0.207])
    assert_times(open_pairs([folder], frames_per_s=5.0).pairs, [0, 0.2, 0.4])


@pytest.mark.parametrize("first", [0, 1, 50])
def test_a_list_with_a_line_for_each_frame_starts_at_the_first_frame(tmp_path, first):
    folder = write_files(tmp_path / "data", [f"{first + n:06}" for n in (0, 1, 2, 4, 5)])
    (folder / "times.txt").write_text("1\n1.1\n1.21\n1.3\n1.4\n1.52\n\n", "utf-8")
    assert [pair.duration_s for pair in frame_pairs([folder]).pairs] == pytest.approx([0.1, 0.11, 0.12])


def pair_with_list(folder, name, content):
    write_files(folder, [f"{number:06}" for number in range(3)])
    (folder / name).write_bytes(content)
    return frame_pairs([folder])


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("Times.TXT", b"1.0\n1.1\n1.25\n"),
        ("times.txt", b"Drive 12\n\ntime [s]\n1.0\n1.1\n1.25\n1.3\n"),
        ("times.txt", "1.0\r\n1.1\r\n1.25".encode("utf-16")),
        ("times.txt", b'"1,000";\n"1,100";\n"1,250";\n'),
        ("times.txt", b"\n1.0\n\n1.1\n# A comment\n1.25\n"),
        ("times.txt", b"1.0\n1.1\n1.25\n\n1.5\n"),
        ("TIMESTAMPS.txt", b"date\n2011-09-26 13:10:01\n2011-09-26 13:10:01,1\n2011-09-26 13:10:01,25\n"),
    ],
)
def test_a_list_of_times_is_read_as_people_save_it(tmp_path, name, content):
    pairs = pair_with_list(tmp_path / "data", name, content)
    assert [pair.duration_s for pair in pairs.pairs] == pytest.approx([0.1, 0.15])
    assert not pairs.notices


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"", "0 times"),
        (b"0.0\n0.1\n", "2 times"),
        (b"0\n100\n200\n", "100 apart"),
        (b"0.0\n0.1\n0.1\n", "line 3"),
        (b"0.0\n\n0.2\n0.3\n0.4\n", "line 2"),
        (b"#DIV/0!\n0.1\n0.2\n0.3\n", "line 1"),
        (b"0,0\n1,33\n2,67\n", "'2,67'"),
        (b"26.09.2011 13:10:01\n" * 3, "line 1"),
        (b"PK\x03\x04", "workbook"),
    ],
)
def test_an_unreadable_list_of_times_is_named_with_the_cause(tmp_path, content, cause):
    pairs = pair_with_list(tmp_path / "data", "times.txt", content)
    assert [pair.duration_s for pair in pairs.pairs] == [None, None]
    (notice,) = pairs.notices
    assert "times.txt" in notice
    assert cause in notice


@pytest.mark.parametrize(
    "encoder",
    [
        {"options": REORDERED},
        {"options": {"bf": "1"}},
        {"options": {"bf": "0"}},
        {"codec": "mpeg4", "options": {"bf": "2"}},
        {"codec": "mpeg4"},
    ],
)
def test_a_gap_in_an_avi_file_belongs_to_the_pair_that_spans_it(tmp_path, encoder):
    times_ms = [100 * n + 300 * (n > 5) for n in range(12)]
    found = frame_pairs([write_clip(tmp_path / "a.avi", FRAMES, times_ms=times_ms, **encoder)])
    assert_times(found.pairs, np.divide(times_ms, 1000))
    assert "after frame 5" in found.gaps


@pytest.mark.parametrize(
    ("style", "origin_s"),
    [
        ("ros with an underscore", START_NS / 10**9),
        ("unix milliseconds", 1_700_000_000.812),
        ("seconds", 12.8),
        ("microseconds since the boot", 123.456789),
        ("clock without zeros", 1_714_564_810.8),
        ("clock", 0),
    ],
)
def test_the_names_of_files_give_the_start_on_their_own_clock(tmp_path, style, origin_s):
    folder = write_files(tmp_path, [NAMES[style](50 * n * 10**6) for n in range(12)])
    found = frame_pairs([folder])
    for pair in (next(found.pairs), *pairs_at(found, Cut(), 3)):
        assert pair.origin_s == pytest.approx(origin_s, abs=1e-6)
    assert next(open_pairs([folder], frames_per_s=5.0).pairs).origin_s == 0


def test_the_dates_beside_kitti_frames_become_unix_time(tmp_path):
    folder = write_files(tmp_path / "data", ["000001", "000002"])
    (tmp_path / "timestamps.txt").write_text("".join(f"2011-09-26 13:08:25.{n}25\n" for n in range(3)))
    assert next(frame_pairs([folder]).pairs).origin_s == pytest.approx(1_317_042_505.125, abs=1e-6)


def test_every_third_frame_of_a_folder_is_counted_from_each_gap(tmp_path):
    numbers = [0, 1, 2, 3, 4, 5, 6, 7, 20, 21, 22, 23]
    folder = write_files(tmp_path / "frames", [f"f{n:02}" for n in numbers])
    clip = open_clip(folder, cut=Cut(every=3), frames_per_s=30.0)
    assert_times(clip.frame_pairs.pairs, np.divide(numbers, 30), [0, 3, 8], every=3)
    assert (
        clip.frame_pairs.count,
        clip.frame_pairs.frames,
        clip.frame_pairs.left_out,
        clip.frames_per_s,
    ) == (3, 5, [], 10)
    names = [name for name, _ in single_frames([folder], Cut(every=3)).frames]
    assert names == ["f00", "f03", "f06", "f20", "f23"]
    for cut, reason in ((Cut(every=8), "too few"), (Cut(20, 23), "0 to 11")):
        with pytest.raises(ValueError, match=reason):
            frame_pairs([folder], cut)
