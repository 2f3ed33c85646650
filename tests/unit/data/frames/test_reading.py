"""Frames are paired in order, and frames without a partner are reported."""

import re
from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft.data.files.pictures import write_image
from semraft.data.frames import Cut, FramePairs, frame_pairs, single_frames
from semraft.data.frames.reading import open_pairs, pairs_at
from tests.systems import native, needs_symlinks
from tests.unit.data.frames.clips import frame


def listed(folder: Path, files: list[str]) -> FramePairs:
    """Write these images and return their pairs. An image's red value encodes its index in `files`."""
    for number, name in enumerate(files):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        write_image(folder / name, np.full((8, 9, 3), number, dtype=np.uint8))
    return frame_pairs([folder])


def names(folder: Path, files: list[str]) -> list[str]:
    return [pair.name for pair in listed(folder, files).pairs]


def matched(folder: Path, files: list[str]) -> list[tuple[str, str]]:
    """Return both files of each pair."""
    return [
        (files[int(pair.image1[0, 0, 0])], files[int(pair.image2[0, 0, 0])])
        for pair in listed(folder, files).pairs
    ]


def test_a_folder_is_taken_in_numerical_order(tmp_path: Path) -> None:
    files = ["frame10.png", "frame9.png", "frame8.png"]
    assert matched(tmp_path, files) == [("frame8.png", "frame9.png"), ("frame9.png", "frame10.png")]


SEQUENCES = {
    "KITTI": (
        ["000000_10.png", "000000_11.png", "000001_10.png", "000001_11.png", "000002_10.png"],
        [("000000_10.png", "000000_11.png"), ("000001_10.png", "000001_11.png")],
        ["000002_10.png"],
    ),
    "KITTI without second frames": (
        ["000000_10.png", "000001_10.png"],
        [],
        ["000000_10.png", "000001_10.png"],
    ),
    "KITTI multi-view": (
        ["000000_09.png", "000000_10.png", "000000_11.png", "000001_09.png", "000001_10.png"],
        [
            ("000000_09.png", "000000_10.png"),
            ("000000_10.png", "000000_11.png"),
            ("000001_09.png", "000001_10.png"),
        ],
        [],
    ),
    "FlyingChairs": (
        ["00001_img1.ppm", "00001_img2.ppm", "00002_img1.ppm"],
        [("00001_img1.ppm", "00001_img2.ppm")],
        ["00002_img1.ppm"],
    ),
    "Cityscapes": (
        [
            "aachen_000000_000018_leftImg8bit.png",
            "aachen_000000_000019_leftImg8bit.png",
            "bochum_000000_000020_leftImg8bit.png",
            "bochum_000000_000021_leftImg8bit.png",
        ],
        [
            ("aachen_000000_000018_leftImg8bit.png", "aachen_000000_000019_leftImg8bit.png"),
            ("bochum_000000_000020_leftImg8bit.png", "bochum_000000_000021_leftImg8bit.png"),
        ],
        [],
    ),
    "left and right": (
        ["0001_left.png", "0002_left.png", "0001_right.png", "0002_right.png"],
        [("0001_left.png", "0002_left.png"), ("0001_right.png", "0002_right.png")],
        [],
    ),
    "cameras after the frame": (
        ["0001_cam0.png", "0001_cam1.png", "0002_cam0.png", "0002_cam1.png"],
        [("0001_cam0.png", "0002_cam0.png"), ("0001_cam1.png", "0002_cam1.png")],
        [],
    ),
    "frames of a camera": (
        ["dashcam_9.png", "dashcam_10.png", "dashcam_11.png"],
        [("dashcam_9.png", "dashcam_10.png"), ("dashcam_10.png", "dashcam_11.png")],
        [],
    ),
    "cameras of one moment": (["0001_cam0.png", "0001_cam1.png"], [], ["0001_cam0.png", "0001_cam1.png"]),
    "every fifth frame": (
        ["f05.png", "f10.png", "f15.png"],
        [("f05.png", "f10.png"), ("f10.png", "f15.png")],
        [],
    ),
    "a lost frame": (
        ["f1.png", "f2.png", "f3.png", "f5.png", "f6.png", "f8.png"],
        [("f1.png", "f2.png"), ("f2.png", "f3.png"), ("f5.png", "f6.png")],
        ["f8.png"],
    ),
    "time stamps": (
        ["1000003.png", "1000101.png", "1000207.png", "1000300.png"],
        [("1000003.png", "1000101.png"), ("1000101.png", "1000207.png"), ("1000207.png", "1000300.png")],
        [],
    ),
    "time stamps with a fraction, as of TUM": (
        ["1305031102.975304.png", "1305031103.075304.png", "1305031103.175304.png"],
        [
            ("1305031102.975304.png", "1305031103.075304.png"),
            ("1305031103.075304.png", "1305031103.175304.png"),
        ],
        [],
    ),
    "times of day": (
        ["12-00-59.png", "12-01-00.png", "12-01-01.png"],
        [("12-00-59.png", "12-01-00.png"), ("12-01-00.png", "12-01-01.png")],
        [],
    ),
    "dates and times of two cameras": (
        [
            "cam0_2024-05-01_12-00-59.960.png",
            "cam0_2024-05-01_12-01-00.000.png",
            "cam1_2024-05-01_12-00-59.960.png",
            "cam1_2024-05-01_12-01-00.000.png",
        ],
        [
            ("cam0_2024-05-01_12-00-59.960.png", "cam0_2024-05-01_12-01-00.000.png"),
            ("cam1_2024-05-01_12-00-59.960.png", "cam1_2024-05-01_12-01-00.000.png"),
        ],
        [],
    ),
    "numbers that only look like times": (
        ["01-02-03.png", "01-02-04.png", "01-61-00.png", "01-61-01.png"],
        [("01-02-03.png", "01-02-04.png"), ("01-61-00.png", "01-61-01.png")],
        [],
    ),
    "several endings": (
        ["f1.png", "f2.jpg", "f3.JPG", "f4.jpeg"],
        [("f1.png", "f2.jpg"), ("f2.jpg", "f3.JPG"), ("f3.JPG", "f4.jpeg")],
        [],
    ),
    "a number twice": (["01.png", "1.png", "2.png"], [("1.png", "2.png")], ["01.png"]),
    "two pictures without a number": (["first.png", "second.jpg"], [("first.png", "second.jpg")], []),
    "a stereo pair": (["left.png", "right.png"], [], ["left.png", "right.png"]),
    "pictures without a number": (["a.png", "b.png", "c.png"], [], ["a.png", "b.png", "c.png"]),
    "folders of sequences": (
        ["a/1.png", "a/2.png", "b/3.png", "b/4.png", "c/1.png"],
        [("a/1.png", "a/2.png"), ("b/3.png", "b/4.png")],
        ["c/1.png"],
    ),
}


@pytest.mark.parametrize("layout", SEQUENCES)
def test_pairs_stay_inside_a_sequence(tmp_path: Path, layout: str) -> None:
    files, pairs, alone = SEQUENCES[layout]
    assert matched(tmp_path, files) == pairs
    found = listed(tmp_path, files)
    assert found.frames == len(files)
    assert found.count == len(pairs)
    assert [line.split(":")[0] for line in found.left_out] == list(map(native, alone))


def test_files_of_one_stem_get_names_of_their_own(tmp_path: Path) -> None:
    assert names(tmp_path, ["f1.jpg", "f1.png", "f2.jpg", "f2.png"]) == ["f1_jpg", "f1_png"]


def test_pairs_of_folders_keep_the_folder_in_their_name(tmp_path: Path) -> None:
    assert names(tmp_path, ["a/1.png", "a/2.png", "b/1.png", "b/2.png"]) == ["a/1", "b/1"]


@pytest.mark.parametrize(
    ("frames", "truth"),
    [
        (("image_2/000000_{}.png", "image_3/000000_{}.png"), "{}/000000_{}.png"),
        (("frame_left/frame_left_00{}.png",), "maps/{0}/{0}_00{1}.png"),
    ],
    ids=["KITTI", "Spring"],
)
def test_ground_truth_files_are_not_read_as_frames(
    tmp_path: Path, frames: tuple[str, ...], truth: str
) -> None:
    numbers, kinds = (10, 11), ("flow_occ", "semantic", "obj_map")
    files = [name.format(number) for name in frames for number in numbers]
    files += [truth.format(kind, number) for kind in kinds for number in numbers]
    found = listed(tmp_path, files)
    assert [pair.name for pair in found.pairs] == [name.format(10).removesuffix(".png") for name in frames]
    assert found.left_out == []


def test_own_outputs_and_hidden_files_are_no_frames(tmp_path: Path) -> None:
    """`._f1.png` is the kind of metadata file that macOS leaves beside an image."""
    (tmp_path / "._f1.png").write_bytes(b"\0\5\026\7")
    outputs = ["f1_flow.png", "f1_kitti.png", "f1_labels.png", "f1_occlusion.png", "f1_sheet.png"]
    assert matched(tmp_path, ["f1.png", "f2.png", *outputs]) == [("f1.png", "f2.png")]


def test_a_damaged_picture_costs_its_pairs_and_is_named(tmp_path: Path) -> None:
    files = ["f1.png", "f2.png", "f3.png", "f4.png"]
    found = listed(tmp_path, files)
    (tmp_path / "f2.png").write_bytes((tmp_path / "f2.png").read_bytes()[:40])
    assert [pair.name for pair in found.pairs] == ["f3"]
    assert found.damaged == 1
    assert all(str(tmp_path / "f2.png") in line for line in found.left_out)


def test_frames_of_two_sizes_are_no_pair(tmp_path: Path) -> None:
    found = listed(tmp_path, ["f1.png", "f2.png"])
    write_image(tmp_path / "f2.png", np.zeros((8, 10, 3), dtype=np.uint8))
    assert list(found.pairs) == []
    assert "f1.png 8 x 9 and f2.png 8 x 10 px" in found.left_out[0]


def test_two_pictures_of_one_name_have_files_of_their_own(tmp_path: Path) -> None:
    paths = [tmp_path / folder / "car.png" for folder in ("before", "after")]
    for path in paths:
        path.parent.mkdir()
        write_image(path, np.zeros((8, 9, 3), np.uint8))
    (pair,) = frame_pairs(paths).pairs
    assert (pair.name, pair.name2) == ("car", "car_2")


def video_of(path: Path, levels: tuple[int, ...]) -> Path:
    video = cv2.VideoWriter(str(path), cv2.VideoWriter.fourcc(*"MJPG"), 10, (96, 64))
    for level in levels:
        video.write(np.full((64, 96, 3), (0, 0, level), dtype=np.uint8))  # BGR: red.
    video.release()
    return path


def test_a_video_gives_its_consecutive_frames(tmp_path: Path) -> None:
    found = frame_pairs([video_of(tmp_path / "drive.avi", (40, 120, 200))])
    pairs = list(found.pairs)
    assert found.count == len(pairs) == 2
    assert [pair.name for pair in pairs] == ["drive_000000", "drive_000001"]
    # The red frame must come back as RGB.
    assert np.abs(pairs[0].image2.mean((0, 1)) - (120, 0, 0)).max() < 4
    assert found.left_out == []


def test_lost_video_frames_are_reported(tmp_path: Path) -> None:
    path = video_of(tmp_path / "drive.avi", (10, 60, 110, 160, 210))
    data = path.read_bytes()
    starts = [at for at in range(len(data)) if data.startswith(b"\xff\xd8\xff", at)]
    assert len(starts) == 5
    broken = bytearray(data)
    broken[starts[2] : starts[3] - 8] = bytes(starts[3] - 8 - starts[2])
    path.write_bytes(broken)
    found = frame_pairs([path])
    assert [pair.name for pair in found.pairs] == ["drive_000000", "drive_000003"]
    assert found.frames == 5
    assert found.damaged == 1
    (note,) = found.left_out
    assert re.search(f"{re.escape(str(path))}: 1 of 5 .*number 2", note)


@pytest.mark.parametrize("inputs", [[], ["a.png"], ["a.png", "b.png", "c.png"], ["notes.txt"]])
def test_other_inputs_are_refused(tmp_path: Path, inputs: list[str]) -> None:
    for name in inputs:
        (tmp_path / name).write_bytes(b"")
    with pytest.raises(ValueError, match="two images"):
        frame_pairs([tmp_path / name for name in inputs])


def test_a_folder_without_pictures_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="holds no images"):
        frame_pairs([tmp_path])


@needs_symlinks
def test_a_linked_folder_and_a_lost_link_are_seen(tmp_path: Path) -> None:
    assert len(list(listed(tmp_path / "disk", ["a/1.png", "a/2.png"]).pairs)) == 1
    (tmp_path / "links").mkdir()
    (tmp_path / "links" / "drive").symlink_to(tmp_path / "disk" / "a")
    (tmp_path / "disk" / "a" / "round").symlink_to(tmp_path / "disk")
    (tmp_path / "disk" / "a" / "3.png").symlink_to(tmp_path / "nowhere.png")
    found = frame_pairs([tmp_path / "links"])
    assert [pair.name for pair in found.pairs] == ["drive/1"]
    assert found.damaged == 1
    assert "3.png" in found.left_out[0]


def test_gaps_between_frames_are_reported(tmp_path: Path) -> None:
    found = listed(tmp_path / "gap", ["f1.png", "f2.png", "f4.png", "f5.png"])
    assert "between f2.png and f4.png" in found.gaps
    found = listed(tmp_path / "two", ["a/1.png", "a/2.png", "b/5.png", "b/6.png"])
    assert (found.gaps, found.sequences) == ("", 2)


@pytest.mark.parametrize("changed", ["a/3.png", "a/1.png"])
def test_outputs_in_another_folder_below_the_frames_are_no_frames(tmp_path: Path, changed: str) -> None:
    listed(tmp_path, ["a/1.png", "a/2.png", "a/3.png", "a/4.png", "out/a/1_flow.png", "out/a/2_flow.png"])
    (tmp_path / changed).unlink()
    assert all(pair.name.startswith("a/") for pair in frame_pairs([tmp_path]).pairs)


def test_frames_are_counted_from_0(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="counted from 0"):
        frame_pairs([video_of(tmp_path / "drive.avi", (40, 120, 200))], Cut(-1, 2))


def write_all(folder: Path, images: dict[str, np.ndarray]) -> Path:
    for name, image in images.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(str(folder / name), image[..., ::-1] if image.ndim == 3 else image)
    return folder


def regions(number: int) -> np.ndarray:
    """Return a label map with sky, road and a moving car."""
    ids = np.zeros((64, 96), np.uint8)
    ids[:20], ids[30:45, 10 + 3 * number : 40 + 3 * number] = 10, 13
    return ids


COLORS = np.random.default_rng(0).integers(0, 255, (14, 3), np.uint8)
NOT_FRAMES = {
    "labels/{}.png": regions,
    "export/{}.png": lambda number: COLORS[regions(number)],
    "frames/{}_mask.png": lambda number: (regions(number) == 13) * np.uint8(255),
    "frames/{}.png": regions,
    "tracks/{}.png": lambda number: regions(number) * np.uint16(1000),
    "classes/frames/{}.png": frame,
    "instances/{}.png": frame,
    "flow/{}.png": lambda number: frame(number) * np.uint16([200, 200, 0]),
    "depth_left/{}.png": lambda number: frame(number)[..., 0] * np.uint16(200),
    "masks/{}.png": lambda number: 0 * regions(number),
}


@pytest.mark.parametrize("pattern", NOT_FRAMES)
def test_labels_beside_frames_are_not_frames(tmp_path, pattern):
    write_all(tmp_path, {f"frames/{n}.jpg": frame(n) for n in range(3)})
    write_all(tmp_path, {pattern.format(n): NOT_FRAMES[pattern](n) for n in range(3)})
    found = frame_pairs([tmp_path])
    assert [pair.name for pair in found.pairs] == ["frames/0", "frames/1"]
    assert (found.frames, found.left_out) == (3, [])


def test_a_name_or_flat_colors_alone_do_not_make_labels(tmp_path):
    write_all(tmp_path, {f"to_label/{n}.png": frame(n) for n in range(3)})
    write_all(tmp_path, {f"cartoon/{n}.png": COLORS[regions(n)] for n in range(3)})
    write_all(tmp_path, {f"masks/{n}.png": regions(n) for n in range(3)})
    write_all(tmp_path, {f"for_flow/{n}.png": frame(n) * np.uint16(257) for n in range(3)})
    assert [frame_pairs([tmp_path / name]).count for name in ("to_label", "cartoon", "for_flow")] == [2, 2, 2]
    with pytest.raises(ValueError, match="label images"):
        frame_pairs([tmp_path / "masks"])


@pytest.mark.parametrize("bits", [16, 12, 10])
def test_frames_of_16_bits_give_the_8_bit_frames(tmp_path, bits):
    scale = (2**bits - 1) / 255
    write_all(tmp_path, {f"{n}.png": np.rint(frame(n) * scale).astype(np.uint16) for n in range(3)})
    found = frame_pairs([tmp_path])
    first, second = found.pairs
    assert np.array_equal(first.image1, frame(0))
    assert np.array_equal(second.image2, frame(2))
    assert first.image2 is second.image1
    assert len(found.notices) == (bits < 16)


def test_both_frames_of_a_pair_have_one_scale(tmp_path):
    dark, bright = np.full((2, 8, 9, 3), 1000, np.uint16)
    bright[0, 0] = 4095
    (pair,) = frame_pairs([write_all(tmp_path, {"1.png": dark, "2.png": bright})]).pairs
    assert pair.image1[4, 4, 0] == pair.image2[4, 4, 0] == 62


def test_a_pair_of_different_scenes_is_reported(tmp_path):
    images = {f"{n}.png": frame(n, scene=n // 3) for n in range(5)}
    images["4.png"] = frame(13, scene=1) // 2  # A fast pan and a change of exposure, within one scene.
    found = frame_pairs([write_all(tmp_path, images)])
    assert len(list(found.pairs)) == 4
    (notice,) = found.notices
    assert notice.startswith("2: ")


def test_single_frames_have_the_names_of_the_pairs(tmp_path):
    files = ["a/f1.jpg", "a/f1.png", "a/f2.jpg", "a/f2.png", "b/7.png", "b/8.png", "c/alone.png"]
    in_pairs = {name for pair in listed(tmp_path, files).pairs for name in (pair.name, pair.name2)}
    found = single_frames([tmp_path])
    assert [name for name, _ in found.frames] == [*sorted(in_pairs), "c/alone"]
    assert found.count == len(files)
    video = video_of(tmp_path / "drive.avi", (40, 80, 120, 160, 200))
    (pair,) = frame_pairs([video], Cut(1, None, 2)).pairs
    assert [name for name, _ in single_frames([video], Cut(1, None, 2)).frames] == [pair.name, pair.name2]
    assert [name for name, _ in single_frames([tmp_path / "b/7.png"] * 2).frames] == ["7", "7_2"]


@pytest.mark.parametrize(("offset", "span"), [(29000, 1200), (7800, 400)])
def test_a_narrow_range_of_16_bits_keeps_its_contrast(tmp_path, offset, span):
    for number in range(3):
        raw = np.rint(offset + frame(number)[..., 0] / 255 * span).astype(np.uint16)
        raw[0, 0], raw[-3:] = 65535, 0  # A hot pixel and a border.
        cv2.imwrite(str(tmp_path / f"{number}.png"), raw)
    found = frame_pairs([tmp_path])
    for pair in list(found.pairs):
        assert pair.image1[1:-3].std() > 0.9 * frame(0)[..., 0].std()
        np.testing.assert_array_equal(pair.image1[1:-4, :-3], pair.image2[2:-3, 3:])
    assert sum("stretched" in notice for notice in found.notices) == 1


def test_a_file_that_is_given_twice_has_the_same_names_when_it_is_read_again(tmp_path):
    write_image(path := tmp_path / "car.png", np.zeros((8, 9, 3), np.uint8))
    found = open_pairs([path, path], frames_per_s=10)
    pairs = [*found.pairs, *pairs_at(found, Cut(), 0)]
    assert [(pair.name, pair.name2, pair.time_s) for pair in pairs] == [("car", "car_2", 0)] * 2
    assert found.names == {path: "car"}
