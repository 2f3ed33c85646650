"""Intact frames at a seam are kept, and a broken frame is reported even if its decoder accepts it."""

import pytest

from semraft.data.frames import frame_pairs
from tests.unit.data.frames.clips import write_clip
from tests.unit.data.frames.video_files import FRAMES, full_range, packet_spans, read


def encoding(codec, bframes=0):
    if codec == "mjpeg":
        return {"codec": codec, "prepare": full_range}
    key, quiet = ("x264-params", "") if codec == "libx264" else ("x265-params", ":log-level=none:pools=none")
    return {"codec": codec, "options": {key: f"qp=4:bframes={bframes}:b-adapt=0{quiet}"}}


def write_segments(folder, suffix, codec, bframes=0):
    """Return the contents of two segments with the frames 0 to 4 and 5 to 11, on one clock."""
    paths = [
        write_clip(
            folder / f"{part[0]}{suffix}",
            [FRAMES[n] for n in part],
            times_ms=[1000 + 100 * n for n in part],
            **encoding(codec, bframes),
        )
        for part in (range(5), range(5, 12))
    ]
    return [path.read_bytes() for path in paths]


@pytest.mark.parametrize(
    ("suffix", "codec", "bframes"),
    [(".ts", "libx264", 0), (".ts", "libx265", 0), (".ts", "libx265", 2), (".m2ts", "libx264", 2)],
)
def test_the_frames_at_a_seam_are_kept(tmp_path, suffix, codec, bframes):
    path = tmp_path / f"whole{suffix}"
    path.write_bytes(b"".join(write_segments(tmp_path, suffix, codec, bframes)))
    found, pairs = read(path)
    assert pairs == {number: (number, number + 1) for number in range(11)}
    assert (found.damaged, found.left_out, found.gaps) == (0, [], "")


def test_a_frame_that_fills_its_last_transport_packet_is_kept_at_a_seam(tmp_path):
    first, second = write_segments(tmp_path, ".ts", "libx265")
    last = first[-188:]
    assert last[3] & 32
    filled = (last[:3] + bytes([last[3] - 32]) + last[5 + last[4] :]).ljust(188, b"\0")
    (tmp_path / "whole.ts").write_bytes(first[:-188] + filled + second)
    found, pairs = read(tmp_path / "whole.ts")
    assert (len(pairs), found.damaged) == (11, 0)


@pytest.mark.parametrize("codec", ["libx264", "libx265"])
@pytest.mark.parametrize("lost", [1, 2], ids=["its end", "its middle"])
def test_a_frame_that_lost_data_before_a_seam_is_reported(tmp_path, codec, lost):
    first, second = write_segments(tmp_path, ".ts", codec)
    at = len(first) - 188 * lost
    assert packet_spans(tmp_path / "0.ts")[-1][0] < at
    (tmp_path / "whole.ts").write_bytes(first[:at] + first[at + 188 :] + second)
    found, pairs = read(tmp_path / "whole.ts")
    assert found.damaged
    assert not {3, 4} & set(pairs)
    assert {0, 1, *range(5, 11)} <= set(pairs)


@pytest.mark.parametrize(
    ("name", "codec", "bframes"),
    [
        ("a.hevc", "libx265", 0),
        ("a.hevc", "libx265", 3),
        ("a.ts", "libx265", 0),
        ("a.h264", "libx264", 3),
        ("a.mjpeg", "mjpeg", 0),
    ],
)
def test_a_cut_last_frame_is_reported_and_left_out(tmp_path, name, codec, bframes):
    path = write_clip(tmp_path / name, FRAMES[:9], **encoding(codec, bframes))
    found, pairs = read(path)
    assert (len(pairs), found.damaged) == (8, 0)
    start, size = packet_spans(path)[7]
    path.write_bytes(path.read_bytes()[: start + size * 3 // 4])
    found, pairs = read(path)
    assert found.damaged
    assert pairs == {number: (number, number + 1) for number in range(4 if bframes else 6)}


@pytest.mark.parametrize("name", ["a.mp4", "a.mp4.part"])
def test_a_recording_without_its_index_is_called_unfinished(tmp_path, name):
    content = write_clip(tmp_path / "whole.mp4", FRAMES[:4]).read_bytes()
    (tmp_path / name).write_bytes(content[: content.index(b"moov") - 4])
    with pytest.raises(ValueError, match=rf"{name}.*unfinished"):
        frame_pairs([tmp_path / name])
