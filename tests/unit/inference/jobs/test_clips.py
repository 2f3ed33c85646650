"""The content decides what an input is, and the chapters of a recording can be one drive."""

import csv
import os
import pickle

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.describe.description import as_text
from semraft.data.describe.folder import describe
from semraft.data.files.formats import write_flow
from semraft.data.frames import Cut, FramePair, frame_pairs, single_frames
from semraft.data.frames.folders import find_frames
from semraft.data.frames.reading import pairs_at
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip, find_recordings, find_videos
from semraft.storage.output_folder import OutputFolder
from tests.unit.data.frames.clips import FLOW_PX, frame, number_of, write_clip
from tests.unit.data.frames.timed_clips import FRAMES, REORDERED, assert_times, write_files
from tests.unit.data.frames.video_files import full_range, packet_spans


def write_image(path, image):
    path.parent.mkdir(parents=True, exist_ok=True)
    cv2.imwrite(str(path), image)


@pytest.mark.parametrize("style", ["{}.jpg", "{}.mp4.jpg", "thumbs/{}T01.JPG", "thumb_{}.png"])
def test_thumbnails_are_not_frames(tmp_path, style):
    for number in range(4):
        write_image(tmp_path / style.format(f"rec_{number:03}"), FRAMES[number])
    videos = [write_clip(tmp_path / f"rec_{number:03}.mp4", FRAMES[:2]) for number in (1, 2, 3)]
    assert list(find_videos([tmp_path])) == videos
    assert not find_frames(tmp_path)[0]


@pytest.mark.parametrize(
    "names", ["a/thumb b/thumb", "a/event b/event", "T_7 T_8", "THM/7 THM/8 THM/9", "Photo/7 Photo/8 Photo/9"]
)
def test_similar_images_on_a_card_do_not_displace_its_videos(tmp_path, names):
    for name, image in zip(names.split(), FRAMES, strict=False):
        write_image(tmp_path / f"{name}.png", image)
    videos = [write_clip(tmp_path / f"{name}.mp4", FRAMES[:2]) for name in ("back", "front")]
    assert list(find_videos([tmp_path])) == videos


@pytest.mark.parametrize(
    ("second", "names"), [("c/rear/b", ["front/a", "rear/b"]), ("c/front/a", ["b/front/a", "c/front/a"])]
)
def test_named_videos_keep_only_the_folders_that_tell_them_apart(tmp_path, second, names):
    videos = [tmp_path / f"{name}.mp4" for name in ("b/front/a", second)]
    for video in videos:
        video.parent.mkdir(parents=True)
        video.touch()
    assert list(find_videos(videos).values()) == names


def test_photos_beside_videos_are_not_frames(tmp_path):
    for number in range(3):
        write_image(tmp_path / f"IMG_{number}.jpg", frame(0, scene=number))
    video = write_clip(tmp_path / "MOV_7.mp4", FRAMES[:2])
    assert list(find_videos([tmp_path])) == [video]


@pytest.mark.parametrize("names", [["clip_0", "clip_1"], ["0", "1", "2"]])
def test_the_frames_of_a_video_are_not_its_thumbnails(tmp_path, names):
    write_files(tmp_path, names)
    write_clip(tmp_path / f"{names[0].partition('_')[0]}.mp4", FRAMES[:2])
    with pytest.warns(UserWarning, match="holds frames"):
        assert not find_videos([tmp_path])
    assert len(find_frames(tmp_path)[0]) == len(names)


@pytest.mark.parametrize(
    ("written", "name"), [("a.mp4", "a.LRV"), ("a.h264", "a.bin"), ("a.mjpeg", "capture"), ("a.ts", "a.dat")]
)
def test_a_named_file_is_a_video_by_its_content(tmp_path, written, name):
    style = {"codec": "mjpeg", "prepare": full_range} if written == "a.mjpeg" else {}
    path = write_clip(tmp_path / written, FRAMES[:4], **style).rename(tmp_path / name)
    pairs = list(frame_pairs([path]).pairs)
    assert [number_of(pair.image2) for pair in pairs] == [1, 2, 3]
    assert pairs[1].time_s == (None if style else 0.1)
    other = write_clip(tmp_path / "b.mp4", FRAMES[:2])
    assert list(find_videos([path, other])) == [path, other]


def test_images_and_texts_with_other_extensions_are_not_videos(tmp_path):
    paths = [tmp_path / f"{number}.jfif" for number in range(2)]
    for path, image in zip(paths, FRAMES, strict=False):
        path.write_bytes(cv2.imencode(".jpg", image)[1].tobytes())
    assert not find_videos(paths)
    assert [pair.source for pair in frame_pairs(paths).pairs] == paths[:1]
    assert [one.name for one in single_frames(paths[:1]).frames] == ["0"]
    (tmp_path / "notes.txt").write_text("a line of text\n" * 5000)
    with pytest.raises(ValueError, match=r"notes\.txt"):
        frame_pairs([tmp_path / "notes.txt"])


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs POSIX named pipes")
def test_a_pipe_is_never_opened(tmp_path):
    video = write_clip(tmp_path / "a.mp4", FRAMES[:2])
    for name in ("live.ts", "live", "1.png", "2.png"):
        os.mkfifo(tmp_path / name)
        assert not find_videos([video, tmp_path / name])
        with pytest.raises(ValueError, match=rf"{name} is a pipe.*semraft\.Stream"):
            frame_pairs([tmp_path / name])
    assert list(find_videos([tmp_path])) == [video]


def test_the_images_that_a_job_wrote_are_not_frames(tmp_path):
    out = OutputFolder(tmp_path / "out")
    for number in range(3):
        write_image(out.claim(f"day1/gone_{number:06}_warped.png"), FRAMES[number])
        write_image(tmp_path / f"copied/a_{number:06}_flow.png", FRAMES[number])
    video = write_clip(tmp_path / "a.mp4", FRAMES[:2])
    assert list(find_videos([tmp_path])) == [video]
    assert not find_frames(tmp_path / "out/day1")[0]


def write_pseudo_labels(folder, extra, flow_px=FLOW_PX):
    for number in range(8):
        name = f"drive{number // 4}/{number % 4:06}"
        write_image(folder / f"frames/{name}.png", FRAMES[number])
        if number % 4 < 3:
            write_image(folder / extra.format(name), frame(0, scene=number + 1))
            (folder / f"flow/{name}").parent.mkdir(parents=True, exist_ok=True)
            write_flow(folder / f"flow/{name}.flo", np.full((64, 96, 2), flow_px, np.float32))


@pytest.mark.parametrize("extra", ["flow/{}_confidence.png", "flow/{}_warped.png", "flow_viz/{}.png"])
def test_describe_takes_no_output_for_a_camera_image(tmp_path, extra):
    write_pseudo_labels(tmp_path, extra)
    found = describe(tmp_path)
    assert [(row["image1"][:7], row["image2"][:7]) for row in found.rows] == [("frames/", "frames/")] * 6
    assert found.guesses[0].found.startswith("8 in frames/")
    assert "semraft train" in as_text(found, tmp_path)


def test_describe_offers_no_training_on_flow_that_does_not_fit(tmp_path):
    write_pseudo_labels(tmp_path, "flow/{}_warped.png", flow_px=(-9, 14))
    text = as_text(describe(tmp_path), tmp_path)
    assert "do not explain" in text
    assert "semraft train" not in text


def write_chapters(folder, **style):
    parts = {"a_9": FRAMES[:5], "a_10": FRAMES[5:8], "a_11": FRAMES[8:]}
    return [
        write_clip(folder / f"{name}.mp4", part, options=REORDERED, **style) for name, part in parts.items()
    ]


def open_chapters(paths, **options):
    return Clip(paths, JobOptions(out=paths[0].parent, chapters=True, **options))


def test_chapters_have_one_count_and_one_clock(tmp_path):
    paths, times_s = write_chapters(tmp_path, audio_s=2), np.arange(12) / 10
    found = open_chapters(paths).frame_pairs
    assert (found.count, found.gaps) == (11, "")
    assert_times(pairs_at(found, Cut(), 7, 3), times_s, [7, 8, 9])
    assert_times(found.pairs, times_s)
    assert_times(open_chapters(paths, cut=Cut(1, 10, 4)).frame_pairs.pairs, times_s, [1, 5], every=4)
    assert_times(open_chapters(paths, frames_per_s=5.0).frame_pairs.pairs, 2 * times_s)


def test_no_pair_spans_the_lost_end_of_a_chapter(tmp_path):
    paths = write_chapters(tmp_path, muxer={"movflags": "faststart"})
    paths[0].write_bytes(paths[0].read_bytes()[: packet_spans(paths[0])[4][0]])
    found = open_chapters(paths).frame_pairs
    assert [number_of(pair.image2) for pair in found.pairs] == [1, 2, 3, *range(6, 12)]
    assert found.damaged == 1


def test_a_video_of_another_size_is_not_a_chapter(tmp_path):
    paths = [*write_chapters(tmp_path), write_clip(tmp_path / "b.mp4", [FRAMES[0][:32].copy()] * 2)]
    with pytest.raises(ValueError, match=r"b\.mp4 is not a chapter"):
        open_chapters(paths)


def test_the_recordings_in_a_folder_are_told_by_their_names(tmp_path):
    recordings = [["9_F", "10_F"], ["9_R", "10_R"], ["GH010007", "GH020007"], ["GOPR0008", "GP010008"]]
    paths = [tuple(tmp_path / f"{name}.mp4" for name in names) for names in recordings]
    for path in (path for some in paths for path in some):
        path.touch()
    assert sorted(find_recordings([tmp_path], chapters=True)) == paths
    assert len(find_recordings([tmp_path], chapters=False)) == 8
    assert list(find_recordings(sorted(paths[0]), chapters=True)) == paths[:1]
    assert list(find_recordings(paths[2][::-1], chapters=True)) == [paths[2][::-1]]


def test_clips_are_joined_by_their_times_and_durations(tmp_path):
    names = ["NO20240501_080000", "EV20240501_080001", "NO20240501_080002", "NO20240503_173000"]
    paths = tuple(write_clip(tmp_path / f"{name}.mp4", FRAMES[:10]) for name in names)
    unfinished = tmp_path / "NO20240503_173001.mp4"
    unfinished.touch()
    assert list(find_recordings([tmp_path], chapters=True)) == [paths[:3], paths[3:], (unfinished,)]
    with pytest.warns(UserWarning, match="173000.mp4 seems to start another trip"):
        assert list(find_recordings(sorted(paths), chapters=True)) == [paths]


def test_a_warning_reports_that_nothing_was_joined(tmp_path):
    for name in ("there", "back"):
        (tmp_path / f"{name}.mp4").touch()
    with pytest.warns(UserWarning, match="joined nothing"):
        assert len(find_recordings([tmp_path], chapters=True)) == 2


def test_a_pair_that_was_pickled_with_fewer_fields_gets_their_defaults(monkeypatch):
    pair = FramePair("a", FRAMES[0], FRAMES[1], "b", 3, 0.3, 0.1)
    state_of_0_4 = list(pair.__getstate__().values())[:7]
    monkeypatch.setattr(FramePair, "__getstate__", lambda self: state_of_0_4)
    assert repr(pickle.loads(pickle.dumps(pair))) == repr(pair)


@pytest.mark.extended
def test_a_job_writes_one_table_for_all_chapters(tmp_path):
    write_chapters(tmp_path)
    options = {"formats": ["pairs"], "fast": True, "workers": 1, "chapters": True}
    assert semraft.predict_files(semraft.load(), [tmp_path], out=tmp_path / "out", **options).written == 11
    (table,) = (tmp_path / "out").glob("*.csv")
    rows = list(csv.DictReader(table.read_text("utf-8").splitlines()))
    assert [(row["name"], float(row["time_s"])) for row in rows] == [
        (f"a_9_{n:06}", n / 10) for n in range(11)
    ]
