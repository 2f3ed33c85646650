"""Which label belongs to which frame."""

from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.objects.files.matching import InputFrames, LabelNames, match_frames
from tests.unit.inference.objects.drawn import CARS, FRAME, assert_two_cars, open_for_video


def named(pattern, numbers):
    return [pattern.format(number) for number in numbers]


def of_video(names, video="clip.mp4", start=None, **kind):
    found = match_frames(InputFrames.of_video(Path(video), 5, None), LabelNames(names, **kind), start).labels
    return [found.get(frame, [None])[0] for frame in range(4)]


def of_images(frames, names, **kind):
    paths = [Path(f"/data/{frame}.png") for frame in frames]
    found = match_frames(InputFrames.of_images(paths, None), LabelNames(names, **kind)).labels
    return [found.get(path, [None])[0] for path in paths]


@pytest.mark.parametrize(
    ("video", "pattern", "numbers", "first"),
    [
        ("2024_0501_120059_F.MP4", "{:05d}", range(5), 0),
        ("2024_0501_120059_F.MP4", "2024_0501_120059_F_{:06d}", range(4), 0),
        ("2024_0501_120059_F.MP4", "labels/2024_0501_120059_F_{}", range(1, 5), 1),
        ("3.mp4", "3_{}", range(1, 6), 1),
        ("3.mp4", "{}", range(5), 0),
        ("clip.mp4", "frame{:04d}", range(1, 6), 1),
        ("clip.mp4", "cam1_{}_mask_v2", range(5), 0),
        ("clip.mp4", "clip_{:06d}", range(1, 4), 0),
        ("clip.mp4", "{:03d}", (0, 1, 3), 0),
        ("clip.mp4", "{:03d}", (2, 5), 1),
    ],
)
def test_the_start_of_the_numbers_is_found(video, pattern, numbers, first):
    expected = [pattern.format(number) if number in numbers else None for number in range(first, first + 4)]
    assert of_video(named(pattern, numbers), video) == expected


def test_an_open_start_is_asked_for_unless_the_format_has_a_rule():
    names = named("{}", (1, 2, 3))
    with pytest.raises(ValueError, match="objects_start"):
        of_video(names)
    assert of_video(names, start=0) == of_video(names, are_rows=True, first_number=0) == [None, *names]
    assert of_video(names, start=1) == of_video(names, are_rows=True, first_number=1) == [*names, None]


@pytest.mark.parametrize("pattern", ["{}_{{:06d}}", "{}/{{}}"])
def test_a_video_takes_only_its_own_labels(pattern):
    own, *others = (named(pattern.format(video), range(5)) for video in ("clip", "clip2", "clip_2", "rear"))
    assert of_video([*np.ravel(others), *own]) == own[:4]
    with pytest.raises(ValueError, match="several sequences"):
        of_video([*others[2], *named(pattern.format("side"), range(5))])


def test_labels_beyond_the_video_are_rejected_unless_their_start_is_stated():
    with pytest.raises(ValueError, match=r"up to 8.*objects_start$"):
        of_video(named("{}", range(9)))
    assert of_video(named("{}", range(9)), start=0) == of_video(named("{}", range(6))) == list("0123")


@pytest.mark.parametrize(
    ("frames", "labels"), [(range(4), range(1, 5)), (range(1, 5), range(4)), (range(70, 110, 10), range(4))]
)
def test_images_and_labels_that_count_differently_are_matched_in_order(frames, labels):
    assert of_images(named("{:05d}", frames), named("{:05d}", labels)) == named("{:05d}", labels)


def test_labels_that_may_count_from_the_first_image_or_repeat_its_number_are_rejected():
    with pytest.raises(ValueError, match=r"objects_start=0.*objects_start=5"):
        of_images(named("{}", range(5, 15)), named("{}", range(8)))


def test_each_sequence_has_its_own_start():
    frames = [*named("a/img/{:03d}", range(3)), *named("b/img/{:03d}", range(1, 4))]
    rows = [*named("a/gt/{}", range(1, 4)), *named("b/gt/{}", range(1, 4))]
    assert of_images(frames, rows, are_rows=True, first_number=1) == rows


@pytest.mark.parametrize(
    ("files", "frames", "expected"),
    [
        (["a/0001", "b/0001"], ["b/0001"], ["b/0001"]),
        (["a/0001", "b/0002"], ["b/0001"], [None]),
        (["aachen_1_19_gtFine", "bonn_2_19_gtFine"], ["bonn_1_19_leftImg8bit"], [None]),
        (["Camera_0/gt_00001", "Camera_1/gt_00001"], ["0/Camera_1/rgb_1"], ["Camera_1/gt_00001"]),
        (["000010", "000020"], ["000020_10"], ["000020"]),
        (["000010_10", "000030_10"], ["000020_10", "000020_11"], [None, None]),
        (["000010_10", "000020_10"], ["000020_10", "000020_11"], ["000020_10", None]),
        (["seg_1", "seg_2", "legend"], ["frame_0002"], ["seg_2"]),
        (["1", "3"], ["0", "1", "2", "3"], [None, "1", None, "3"]),
        (["left", "right"], ["right"], ["right"]),
        (["0_jpg.rf.3f9a0c", "1_jpg.rf.77b2e1"], ["0", "1"], ["0_jpg.rf.3f9a0c", "1_jpg.rf.77b2e1"]),
        (["cave/1"], ["clean/cave/1", "final/cave/1"], ["cave/1", "cave/1"]),
    ],
)
def test_a_frame_never_gets_the_labels_of_another(files, frames, expected):
    assert of_images(frames, files) == expected


def test_two_sequences_do_not_share_one_label():
    with pytest.raises(ValueError, match=r"cave[/\\]1 and .*alley[/\\]1"):
        of_images(["cave/1", "alley/1"], ["1"])


@pytest.mark.parametrize("pattern", ["{0:05d}/{1}", "{0:05d}_{1}", "{0:04d}_car_{1:02d}", "{1:03d}/{0:05d}"])
def test_one_file_for_each_object(pattern, tmp_path):
    for frame, number in ((0, 1), (0, 2), (1, 1), (2, 2)):
        path = tmp_path / f"{pattern.format(frame, number - 1)}.png"
        path.parent.mkdir(exist_ok=True)
        cv2.imwrite(str(path), (number == CARS) * np.uint8(255))
    source = open_for_video(tmp_path, 4)
    assert_two_cars(source.instances(0, FRAME))
    np.testing.assert_array_equal(source.instances(2, FRAME).ids, CARS == 2)


def test_a_missing_file_is_a_frame_without_objects(tmp_path):
    for number in (0, 1, 3):
        cv2.imwrite(str(tmp_path / f"{number}.png"), CARS)
    with pytest.warns(SemraftWarning, match="1 of 4 frames, such as frame 2"):
        source = open_for_video(tmp_path, 5)
    assert [source.instances(frame, FRAME).count for frame in range(4)] == [2, 2, 0, 2]


@pytest.mark.parametrize(
    ("frames", "rows", "first", "expected"),
    [
        (range(0, 30, 5), range(30), None, range(0, 30, 5)),
        (range(0, 30, 5), range(0, 30, 5), None, range(0, 30, 5)),
        (range(0, 30, 5), range(1, 31), 1, range(1, 31, 5)),
        (range(1, 31, 5), range(1, 31), 1, range(1, 31, 5)),
        (range(0, 30, 5), range(1, 7), 1, range(1, 7)),
    ],
)
def test_every_fifth_image_gets_its_own_rows(frames, rows, first, expected):
    found = of_images(named("{:06d}", frames), named("gt/{}", rows), are_rows=True, first_number=first)
    assert found == named("gt/{}", expected)


@pytest.mark.parametrize("numbers", [(0, 1, 2, 5, 6, 7), range(0, 12, 2)])
def test_rows_that_may_count_only_the_present_images_are_rejected(numbers):
    frames = InputFrames.of_images(map(Path, named("/data/{}.png", numbers)), None)
    rows = LabelNames(named("gt/{}", range(1, 7)), are_rows=True, first_number=1)
    with pytest.raises(ValueError, match="objects_step=1"):
        match_frames(frames, rows)
    assert list(match_frames(frames, rows, step=1).labels.values()) == [[row] for row in rows.names]
    assert match_frames(frames, rows, start=1).labels[frames.all[2]] == [f"gt/{numbers[2] + 1}"]


def test_rows_that_fit_neither_the_count_nor_the_names_of_images_are_rejected():
    with pytest.raises(ValueError, match=r"up to 99.*filename"):
        of_images(named("{}", range(0, 30, 5)), named("gt/{}", range(100)), are_rows=True)


def test_a_start_that_is_the_first_name_joins_equal_numbers():
    frames = InputFrames.of_images(map(Path, named("/data/{}.png", (10, 20, 30))), None)
    found = match_frames(frames, LabelNames(named("{}", range(31))), start=10)
    assert list(found.labels.values()) == [["10"], ["20"], ["30"]]


@pytest.mark.parametrize(
    "drives", [("20240501-120000", "20240502-130000"), ("3f2a9c1b-front", "77b2e1aa-front")]
)
def test_the_name_of_a_drive_is_not_the_tag_of_an_export(drives):
    other, own = (named(f"{drive}/{{:04d}}", range(4)) for drive in drives)
    assert of_images(own, [*other, *own]) == own
    assert of_images([*other, *own], [*other, *own]) == [*other, *own]


@pytest.mark.parametrize("pattern", ["seq{}", "{:04d}", "2024050{}-front"])
def test_labels_of_a_drive_with_another_number_are_rejected(pattern):
    other, own = named(pattern, (1, 3))
    labels = named(f"{other}/{{:06d}}", range(5))
    with pytest.raises(ValueError, match=f"named after {other}"):
        of_images(named(f"{own}/img/{{:06d}}", range(5)), labels)
    with pytest.raises(ValueError, match=f"named after {other}"):
        of_video(labels, f"{own}.mp4")


def test_a_start_without_effect_is_reported():
    names = [*named("a_{}", range(1, 4)), *named("b_{}", range(1, 4))]
    frames = InputFrames.of_images(map(Path, named("/data/{}.png", names)), None)
    with pytest.warns(SemraftWarning, match="objects_start has no effect"):
        match_frames(frames, LabelNames(names), start=0)


@pytest.mark.parametrize(
    ("labeled", "other"),
    [("day/", "night/"), ("seq1/", "seq2/"), ("city/", "city_night/"), ("day_", "night_")],
)
def test_a_sequence_without_labels_does_not_get_those_of_another(labeled, other):
    own, others = (named(f"{name}{{:04d}}", range(4)) for name in (labeled, other))
    assert of_images([*others, *own], own) == [None] * 4 + own


def test_labels_of_the_folder_beside_the_frames_are_rejected(tmp_path):
    (tmp_path / "day").mkdir()
    (tmp_path / "day/0.png").touch()
    frames = InputFrames.of_images([tmp_path / f"night/{k}.png" for k in range(3)], None)
    with pytest.raises(ValueError, match="named after day"):
        match_frames(frames, LabelNames(named("day/{}", range(3))))


def test_a_video_whose_name_begins_that_of_another(tmp_path):
    own, others = (named(f"{name}_{{}}", range(1, 6)) for name in ("city", "city_night"))
    (tmp_path / "city_night.mp4").touch()
    assert of_video([*others, *own], tmp_path / "city.mp4") == own[:4]
    with pytest.raises(ValueError, match="named after city_night"):
        of_video(others, tmp_path / "city.mp4")
