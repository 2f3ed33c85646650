"""Videos as cameras and editors write them give their frames, and corrupt videos are reported."""

from fractions import Fraction
from pathlib import Path

import av
import cv2
import numpy as np
import pytest

from semraft.data.frames import Cut, frame_pairs, single_frames
from semraft.data.frames.reading import pairs_at
from semraft.data.frames.video import index_video
from semraft.inference.writers.overlay import is_overlay
from tests.unit.data.frames.clips import FLOW_PX, frame, number_of, write_clip
from tests.unit.data.frames.video_files import FRAMES, full_range, packet_spans, read

SHORT_GROUPS = {"x264-params": "keyint=8:min-keyint=8:scenecut=0:bframes=2"}


def ten_bits(stream):
    stream.codec_context.pix_fmt = "yuv420p10le"


def gray_16_bits(stream):
    stream.codec_context.pix_fmt = "gray16le"


INTACT = {
    "h264.mp4": {},
    "12:30.mp4": {},
    "h264.mts": {},
    "h264.avi": {},
    "raw.h264": {},
    "open-groups.mkv": {"options": {"x264-params": "keyint=8:open-gop=1:bframes=3:b-adapt=0"}},
    "fragments.mp4": {"options": SHORT_GROUPS, "muxer": {"movflags": "frag_keyframe+empty_moov"}},
    "live.webm": {"codec": "libvpx-vp9", "options": {"deadline": "realtime"}, "muxer": {"live": "1"}},
    "av1.mp4": {"codec": "libsvtav1", "options": {"preset": "12", "svtav1-params": "lp=1"}},
    "mpeg4.avi": {"codec": "mpeg4", "options": {"bf": "2"}},
    "ten-bits.mkv": {"prepare": ten_bits},
    "full-range.mov": {"prepare": full_range},
    "long-audio.mkv": {"audio_s": 4},
    "long-audio.mp4": {"audio_s": 4},
    "variable.mp4": {"times_ms": [33 * n + 900 * (n > 5) + 70 * max(n - 15, 0) for n in range(24)]},
    "variable.mkv": {"times_ms": [33 * n + 900 * (n > 5) + 70 * max(n - 15, 0) for n in range(24)]},
}


@pytest.mark.extended
@pytest.mark.parametrize("name", INTACT)
def test_an_intact_video_gives_every_pair(tmp_path, monkeypatch, name):
    write_clip(tmp_path / name, FRAMES, **INTACT[name])
    monkeypatch.chdir(tmp_path)
    assert frame_pairs([Path(name)]).count == 23
    found, pairs = read(Path(name))
    assert pairs == {number: (number, number + 1) for number in range(23)}
    assert (found.frames, found.damaged, found.left_out, found.notices) == (24, 0, [], [])
    assert read(Path(name), Cut(11, 17, 3))[1] == {11: (11, 14), 14: (14, 17)}
    (first,) = single_frames([Path(name)], Cut(0, 0)).frames
    assert np.abs(first.image.astype(int) - FRAMES[0]).mean() < 10


@pytest.mark.parametrize("suffix", [".mp4", ".mkv", ".avi"])
def test_metadata_that_is_not_utf_8_does_not_matter(tmp_path, suffix):
    def add_titles(stream):
        stream.container.metadata["title"] = stream.metadata["title"] = "Strasse"

    path = write_clip(tmp_path / f"a{suffix}", FRAMES[:3], prepare=add_titles)
    assert b"Strasse" in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(b"Strasse", "Straße.".encode("latin-1")))
    assert read(path)[1] == {0: (0, 1), 1: (1, 2)}
    assert not is_overlay(path)


def test_pyav_19_is_not_given_the_option_that_it_lacks(tmp_path, monkeypatch):
    path, open_file = write_clip(tmp_path / "a.mp4", FRAMES[:3]), av.open
    monkeypatch.setattr(av, "__version__", "19.2.0")
    monkeypatch.setattr(av, "open", lambda file, mode="r": open_file(file, mode))
    assert read(path)[1] == {0: (0, 1), 1: (1, 2)}
    assert not is_overlay(path)


def test_the_pixel_aspect_is_a_plain_fraction(tmp_path):
    """The type that PyAV 19 returns would tie a pickled index to that version."""

    def widen(stream):
        stream.codec_context.sample_aspect_ratio = Fraction(4, 3)

    aspect = index_video(write_clip(tmp_path / "a.mp4", FRAMES[:2], prepare=widen)).pixel_aspect
    assert (type(aspect), aspect) == (Fraction, Fraction(4, 3))


@pytest.mark.parametrize(("name", "codec"), [("a.mts", "libx264"), ("a.mpg", "mpeg2video")])
def test_interlaced_video_gives_the_frames_of_the_first_field(tmp_path, name, codec):
    """The scene moves between the two fields, so a frame that is not deinterlaced shows combing."""
    woven = [frame(2 * number) for number in range(8)]
    for number, image in enumerate(woven):
        image[1::2] = frame(2 * number + 1)[1::2]
    options = {"flags": "+ildct+ilme", "field_order": "tt", "qmin": "2", "qmax": "2"}
    found = frame_pairs([write_clip(tmp_path / name, woven, codec, options)])
    pairs = list(found.pairs)
    assert (len(pairs), found.damaged) == (7, 0)
    assert [pair.time_s for pair in pairs] == pytest.approx(np.arange(7) / 10)
    dis = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    for pair in pairs:
        gray1, gray2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (pair.image1, pair.image2))
        flow = np.median(dis.calc(gray1, gray2, None), axis=(0, 1))
        assert flow == pytest.approx(2 * np.array(FLOW_PX), abs=0.2)
    combs = [
        np.abs(np.diff(image[..., 1].astype(int), 2, axis=0)).mean() for image in (pairs[3].image1, woven[3])
    ]
    assert combs[0] < combs[1] / 3


@pytest.mark.parametrize(("turns", "mirrored"), [(1, False), (2, False), (3, False), (0, True), (1, True)])
def test_the_rotation_in_the_file_is_applied(tmp_path, turns, mirrored):
    stored = [np.rot90(image[:, ::-1] if mirrored else image, -turns).copy() for image in FRAMES[:3]]
    path = write_clip(
        tmp_path / "a.mp4",
        stored,
        prepare=lambda stream: stream.set_display_rotation(90 * turns, hflip=mirrored),
    )
    assert read(path)[1] == {0: (0, 1), 1: (1, 2)}


def copy_packets(source, target, skip=0, shift_frames=0):
    """Trim a video without re-encoding it: drop its first packets, or move frames before time 0."""
    with av.open(str(source)) as old, av.open(str(target), "w") as new:
        stream = new.add_stream_from_template(old.streams.video[0])
        for packet in [packet for packet in old.demux() if packet.size][skip:]:
            shift = int(shift_frames / 10 / packet.time_base)
            packet.pts, packet.dts, packet.stream = packet.pts - shift, packet.dts - shift, stream
            new.mux(packet)
    return target


def test_frames_that_an_edit_list_hides_are_not_lost_frames(tmp_path):
    whole = write_clip(tmp_path / "a.mp4", FRAMES, options=SHORT_GROUPS)
    path = copy_packets(whole, tmp_path / "b.mp4", shift_frames=11)
    assert frame_pairs([path]).count == 12
    found, pairs = read(path)
    assert pairs == {number: (number + 11, number + 12) for number in range(12)}
    assert [pair.time_s for pair in frame_pairs([path]).pairs] == pytest.approx(np.arange(12) / 10)
    assert found.damaged == 0
    sought = (pair for start in (0, 5, 11) for pair in pairs_at(found, Cut(), start))
    assert [number_of(pair.image1) for pair in sought] == [11, 16, 22]


def test_a_stream_that_starts_between_keyframes_is_read_from_the_next_one(tmp_path):
    whole = write_clip(tmp_path / "a.ts", FRAMES, options=SHORT_GROUPS)
    found, pairs = read(copy_packets(whole, tmp_path / "b.ts", skip=3))
    assert pairs == {number: (number + 8, number + 9) for number in range(15)}
    assert found.damaged == 0
    assert "5 frames" in found.notices[0]


@pytest.mark.extended
@pytest.mark.parametrize("name", ["a.mp4", "a.mkv", "a.avi"])
@pytest.mark.parametrize("into_packet", [0.0, 0.5])
def test_a_truncated_video_is_reported(tmp_path, name, into_packet):
    muxer = {"movflags": "faststart"} if name == "a.mp4" else {}
    path = write_clip(tmp_path / name, FRAMES, options=SHORT_GROUPS, muxer=muxer)
    start, size = packet_spans(path)[16]
    path.write_bytes(path.read_bytes()[: start + int(into_packet * size)])
    for _ in range(2):  # FFmpeg's log drops repeated messages by default.
        found, pairs = read(path)
        assert pairs == {number: (number, number + 1) for number in range(15)}
        assert found.damaged
        assert all(str(path) in line for line in found.left_out)
    assert not read(path, Cut(0, 5))[0].damaged


@pytest.mark.parametrize(("position", "from_frac"), [(8, 0.0), (8, 0.5), (9, 0.0), (12, 0.0)])
def test_a_corrupt_frame_costs_the_frames_up_to_the_next_keyframe(tmp_path, position, from_frac):
    path = write_clip(tmp_path / "a.mp4", FRAMES, options=SHORT_GROUPS)
    start, size = packet_spans(path)[position]
    data, first = bytearray(path.read_bytes()), start + int(from_frac * size)
    data[first : start + size] = bytes(start + size - first)
    path.write_bytes(data)
    found, pairs = read(path)
    assert all(pair == (number, number + 1) for number, pair in pairs.items())
    assert {*range(6), *range(16, 23)} <= set(pairs)
    assert found.frames == 24
    assert found.damaged >= 16 - position


@pytest.mark.parametrize(
    ("name", "codec"), [("a.mkv", "libx264"), ("a.mkv", "mjpeg"), ("a.avi", "mjpeg"), ("a.ts", "libx264")]
)
def test_no_pair_spans_a_hole_in_the_file(tmp_path, name, codec):
    """The hole also destroys the container's headers, so the demuxer skips whole frames."""
    style = {"options": SHORT_GROUPS} if codec == "libx264" else {"prepare": full_range}
    muxer = {"cluster_time_limit": "300"} if name.endswith(".mkv") else {}
    path = write_clip(tmp_path / name, FRAMES, codec, muxer=muxer, **style)
    spans, data = packet_spans(path), bytearray(path.read_bytes())
    start, end = spans[10][0] - 12, spans[13][0] - 12
    data[start:end] = bytes(end - start)
    path.write_bytes(data)
    found, pairs = read(path)
    assert found.damaged
    assert all(second == first + 1 for first, second in pairs.values())
    assert {(0, 1), (22, 23)} <= set(pairs.values())


@pytest.mark.parametrize("content", [b"", b"not a video" * 100])
def test_a_file_that_is_not_a_video_is_rejected(tmp_path, content):
    (tmp_path / "a.mp4").write_bytes(content)
    with pytest.raises(ValueError, match=r"a\.mp4.*decoded"):
        frame_pairs([tmp_path / "a.mp4"])


def test_a_color_space_that_ffmpeg_cannot_convert_is_named(tmp_path):
    path = write_clip(
        tmp_path / "odd.mp4", [frame(0), frame(1)], options={"x264-params": "colormatrix=YCgCo"}
    )
    with pytest.raises(ValueError, match=r"odd\.mp4.*color space 8"):
        list(frame_pairs([path]).pairs)


def test_a_16_bit_video_with_a_narrow_range_is_reported(tmp_path):
    dull = [frame(number) // 32 + 100 for number in range(2)]
    path = write_clip(tmp_path / "ir.mkv", dull, "ffv1", prepare=gray_16_bits)
    with pytest.warns(UserWarning, match="16-bit PNG"):
        list(frame_pairs([path]).pairs)
