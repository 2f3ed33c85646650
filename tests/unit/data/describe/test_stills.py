"""Labeled still images, from `data describe` to the `files` dataset."""

import csv
import hashlib

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.checks.check import check_dataset
from semraft.data.subsets import labeled_only, without_stills
from tests.unit.data.datasets.camvid_tree import save_camvid
from tests.unit.data.describe.tables import describe
from tests.unit.data.streets import COMMON, IDS, frame, labels, save, save_drive, save_series

WORDS = ("bridge", "bridge_north", "harbor", "Old Town", "station")
HASHES = tuple(hashlib.sha256(bytes([number])).hexdigest()[:12] for number in range(24))


@pytest.mark.parametrize(
    ("names", "image", "label"),
    [
        (range(5), "images/{}.jpg", "labels/{}.png"),
        (WORDS, "images/{}.jpg", "masks/{}.png"),
        (WORDS, "set1/{}.png", "set1/{}_mask.png"),
        (HASHES, "{}.png", "{}_train_id.png"),
        (range(5), "leftImg8bit/ulm_{:06d}_000019_leftImg8bit.png", "gt/ulm_{:06d}_000019_labelIds.png"),
    ],
)
def test_still_images_of_different_sizes_get_their_own_labels(tmp_path, capsys, names, image, label):
    for number, name in enumerate(names):
        save(tmp_path / image.format(name), frame(0, drive=number)[:, number:])
        if name != names[-1]:
            save(tmp_path / label.format(name), labels(0, IDS["label-ids"])[:, number:])
    rows = describe(tmp_path)
    assert {row["image1"]: row["labels1"] for row in rows} == {
        image.format(name): label.format(name) for name in names[:-1]
    }
    assert "train files-segmentation" in capsys.readouterr().out
    for split in ("train", "val"):
        dataset = semraft.open_dataset("files", tmp_path, split)
        assert dataset.stills
        assert dataset.provides == {"labels1"}
        assert check_dataset(dataset).sound


def test_camvids_three_label_folders_are_found(tmp_path):
    rows = describe(save_camvid(tmp_path))
    assert {row["labels1"].split("/")[0] for row in rows} == {"trainannot", "valannot", "testannot"}
    assert [row["split"] for row in rows if row["image2"]] == ["val", "val"]
    np.testing.assert_array_equal(semraft.open_dataset("files", tmp_path)[0].labels1, labels(0, COMMON))


@pytest.mark.parametrize(
    ("is_video", "options", "has_pairs"),
    [(True, [], True), (True, ["--stills"], False), (False, [], False), (False, ["--consecutive"], True)],
)
def test_the_content_or_an_option_decides_between_pairs_and_stills(tmp_path, is_video, options, has_pairs):
    save_series(tmp_path, "frames/{}.png", lambda number: frame(number, drive=0 if is_video else number))
    save_series(tmp_path, "labels/{}.png", lambda number: labels(number, IDS["label-ids"]))
    assert ("image2" in describe(tmp_path, *options)[0]) == has_pairs


def test_a_table_mixes_stills_with_labeled_and_unlabeled_pairs(tmp_path):
    save_drive(tmp_path, flow=False)
    save(tmp_path / "a.png", labels(0, COMMON))
    rows = "frames/0.png,,a.png", "frames/1.png,frames/2.png,a.png", "frames/2.png,frames/3.png,"
    (tmp_path / "pairs.csv").write_text("\n".join(["image1,image2,labels1", *rows]))
    dataset = semraft.open_dataset("files", tmp_path, label_table="common-ids")
    assert not dataset.stills
    assert labeled_only(dataset).pairs == dataset.pairs[:2]
    assert without_stills(dataset).pairs == dataset.pairs[1:]


@pytest.mark.parametrize("table", ["image1\na.png", "image1,labels1,flow\na.png,b.png,c.flo"])
def test_only_a_labeled_still_may_lack_its_second_frame(tmp_path, table):
    (tmp_path / "pairs.csv").write_text(table)
    with pytest.raises(ValueError, match="line 2: has no image2"):
        semraft.open_dataset("files", tmp_path)


def test_binary_labels_leave_255_to_the_user_and_void_labels_fail_the_check(tmp_path):
    save_drive(tmp_path)
    save_series(tmp_path, "labels/{}.png", lambda number: labels(number, (0, 0, 0, 0, 255, 0, 0)))
    describe(tmp_path)
    classes = tmp_path / "classes.csv"
    assert [row["common"] for row in csv.DictReader(classes.read_text("utf-8").splitlines())] == ["", ""]
    for common, exit_code in (("ignored", 1), ("road", 0)):
        classes.write_text(f"id,name,common\n0,rest,ignored\n255,lane,{common}\n")
        assert run(["data", "check", str(tmp_path), "--dataset", "files"]) == exit_code
