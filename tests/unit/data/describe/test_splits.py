"""No image is in two splits, and a class that only one split has is named."""

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.config import DataConfig
from semraft.training.run_data import data_record, training_data, validation_data
from tests.unit.data.describe.tables import MASK, describe, write
from tests.unit.data.streets import FLOW, frame, labels, save, save_series


def frames_by_split(rows):
    found = {}
    for row in rows:
        images = filter(None, (row["image1"], row.get("image2")))
        found.setdefault(row["split"], set()).update(int(image.split("/")[-1][:-4]) for image in images)
    return found


def check(root, *options):
    return run(["data", "check", str(root), "--dataset", "files", *options])


def training_warnings(root):
    config = DataConfig(train="files", root=str(root), validation=("files",))
    return data_record(training_data(config)[0], *validation_data(config))["warnings"]


def save_video(root, val=()):
    save_series(root, "JPEGImages/{}.png", frame, 10)
    save_series(root, "SegmentationClass/{}.png", lambda number: labels(number, (0, 0, 0, 0, 2, 1, 0)), 10)
    if val:
        write(root / "ImageSets/Segmentation/val.txt", *map(str, val))


@pytest.mark.extended
@pytest.mark.parametrize("has_names", [False, True])
@pytest.mark.parametrize(
    ("val", "has_pairs"), [({2, 7}, False), ({0}, False), ({4, 5}, True), ({7, 8, 9}, True)]
)
def test_a_labeled_video_follows_its_stated_split(tmp_path, val, has_pairs, has_names):
    save_video(tmp_path, val)
    if has_names:
        write(tmp_path / "class_names.txt", "background", "car", "road")
    rows = describe(tmp_path)
    assert frames_by_split(rows) == {"val": val, "train": set(range(10)) - val}
    assert ("image2" in rows[0]) == has_pairs


@pytest.mark.parametrize("options", [["--consecutive"], ["--flow", "flow"]])
def test_training_loses_the_frames_of_scattered_validation_pairs(tmp_path, options):
    save_video(tmp_path, {2, 9})
    if "--flow" in options:
        save_series(tmp_path, "flow/{}.flo", lambda number: FLOW, 9)
    assert frames_by_split(describe(tmp_path, *options)) == {"val": {2, 3}, "train": {0, 1, 4, 5, 6, 7, 8}}


@pytest.mark.parametrize(("count", "val"), [(3, set()), (4, {2, 3}), (10, {7, 8, 9})])
def test_the_end_of_a_video_shares_no_frame_with_the_rest(tmp_path, count, val):
    save_series(tmp_path, "{}.png", frame, count)
    found = frames_by_split(describe(tmp_path))
    assert found.pop("val", set()) == val
    assert found == {"train": set(range(count)) - val}


def test_a_copy_of_a_validation_image_is_not_trained_on(tmp_path, capsys):
    for number, (split, drive) in enumerate(
        [("train", 0), ("train", 1), ("val", 1), ("test", 2), ("train", 2)]
    ):
        save(tmp_path / f"{split}/images/{number}.png", frame(0, drive))
        save(tmp_path / f"{split}/masks/{number}.png", MASK)
    assert frames_by_split(describe(tmp_path, "--stills")) == {"train": {0}, "val": {2}, "test": {3}}
    assert "into two splits: 2" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("rows", "is_sound"),
    [
        (["0 1 train", "2 3 val"], True),
        (["0 1 train", "1 2 val"], False),
        (["1 2 train", "0 ./1 val"], False),
        (["0 1 train", "copy 2 val"], False),
        (["0 1 train", "2 3 val", "3 4 test"], False),
        (["0 1 train", "1 2 test", "2 3 val"], True),
        (["0 blank1 train", "2 blank2 val"], True),
        (["0 blank1 train", "2 blank1 val"], False),
    ],
)
def test_the_check_fails_if_a_users_table_has_an_image_in_two_splits(tmp_path, capsys, rows, is_sound):
    save_series(tmp_path, "{}.png", frame, 5)
    save(tmp_path / "copy.png", frame(1))
    save_series(tmp_path, "blank{}.png", lambda number: 0 * frame(0), 3)
    lines = ("{0}.png,{1}.png,{2},{2}".format(*row.split()) for row in rows)
    write(tmp_path / "pairs.csv", "image1,image2,split,scene", *lines)
    for split in ("train", "val"):
        assert check(tmp_path, "--split", split) == (0 if is_sound else 1)
        assert ("NOT SOUND: 1 image is in two splits" in capsys.readouterr().out) != is_sound
    if len(rows) == 2:
        assert any("in two splits" in line for line in training_warnings(tmp_path)) != is_sound


@pytest.mark.parametrize(
    ("rows", "is_sound"),
    [
        (["0 1 test"], True),
        (["0 1 train", "2 3 test"], True),
        (["0 1 train", "2 3 val", "4 5 test"], True),
        (["0 1 train", "1 2 test", "2 3 val"], False),
    ],
)
def test_the_check_of_the_test_split_counts_every_shared_image(tmp_path, rows, is_sound):
    save_series(tmp_path, "{}.png", frame, 6)
    lines = ("{0}.png,{1}.png,{2},{2}".format(*row.split()) for row in rows)
    write(tmp_path / "pairs.csv", "image1,image2,split,scene", *lines)
    assert check(tmp_path, "--split", "test") == (0 if is_sound else 1)


def test_a_folder_named_test_can_be_opened_packed_and_scored(tmp_path):
    root = tmp_path / "own"
    for number, split in enumerate(("train", "val", "test")):
        save_series(root / split / "drive", "{}.png", lambda at, first=2 * number: frame(first + at), 2)
        flow = np.full((*frame(0).shape[:2], 2), (number, 0), np.float32)
        semraft.write_flow(root / split / "drive" / "0.flo", flow)
    assert run(["data", "describe", str(root)]) == 0
    pack = ["data", "pack", str(root), "--dataset", "files", "--out", str(tmp_path / "pack")]
    assert run([*pack, "--split", "test"]) == 0
    for name, folder in (("files", root), ("files-night", root), ("files", tmp_path / "pack")):
        assert len(semraft.open_dataset(name, folder, "test")) == 1
        assert semraft.evaluate("zero", name, root=folder, split="test").metrics["epe"] == 2


def test_a_table_without_test_rows_points_to_val(tmp_path):
    save_series(tmp_path, "{}.png", frame, 2)
    write(tmp_path / "pairs.csv", "image1,image2,split", "0.png,1.png,val")
    with pytest.raises(ValueError, match=r"pairs\.csv has the split test.* val"):
        semraft.open_dataset("files", tmp_path, "test")


def test_a_held_out_list_takes_the_frames_of_its_pairs_out_of_training(tmp_path):
    save_series(tmp_path, "{}.png", frame, 6)
    write(tmp_path / "pairs.csv", "image1,image2", *(f"{number}.png,{number + 1}.png" for number in range(5)))
    write(tmp_path / "held-out.txt", "2")
    config = DataConfig(train="files", root=str(tmp_path), split=str(tmp_path / "held-out.txt"))
    assert [pair.id for pair in training_data(config)[0][0].pairs] == ["0", "4"]


@pytest.mark.extended
def test_photographs_are_held_out_evenly(tmp_path):
    write(tmp_path / "class_names.txt", "background", "car", "road", "cone", "deer", "unused")
    for number in range(20):
        mask = np.uint8(MASK > 0) * (1 if number < 15 else 2)
        save(tmp_path / f"images/{number}.jpg", frame(0, number))
        save(tmp_path / f"masks/{number}.png", mask)
    assert frames_by_split(describe(tmp_path))["val"] == {2, 7, 12, 17}
    assert check(tmp_path) == 0
