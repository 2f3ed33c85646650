"""Custom datasets described by pairs.csv and classes.csv, and the mistakes that these tables can contain."""

import csv
import json
import re
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.config import DataConfig, WorldConfig
from semraft.data import open_dataset
from semraft.data.checks.check import as_text, check_dataset
from semraft.data.checks.requirements import refuse_doubtful_table
from semraft.data.files import packed
from semraft.data.files.formats import write_flow
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import read_ids, write_ids, write_image
from semraft.data.labels.class_table import as_public, read_own_table, write_classes
from semraft.data.labels.taxonomy import CITYSCAPES_TRAIN_CLASSES, read_labels
from semraft.sample import DamagedFile, FlowDataset, Window
from semraft.training.run_data import fingerprint, training_data, validation_data
from tests.unit.data.moving_trees import CAR, LABEL_IDS, TRAIN_IDS, Sequence, make_sequence


@pytest.fixture(scope="module")
def drive() -> Sequence:
    return make_sequence(3)


def write(root: Path, drive: Sequence) -> Path:
    """Write four frames with labels and instances, the flow of their three pairs, and the table."""
    for kind in ("frames", "labels", "instances", "flow", "occ"):
        (root / kind).mkdir(parents=True)
    for number, (image, classes) in enumerate(zip(drive.images, drive.classes, strict=True)):
        write_image(root / "frames" / f"{number}.png", image)
        write_ids(root / "labels" / f"{number}.png", TRAIN_IDS[classes])
        write_ids(root / "instances" / f"{number}.png", np.where(classes == CAR, 300, 7).astype(np.int32))
    for number, flow in enumerate(drive.flows):
        write_flow(root / "flow" / f"{number}.flo", flow)
        write_mask(root / "occ" / f"{number}.png", drive.occluded[number])
    write_classes(root / "classes.csv", CITYSCAPES_TRAIN_CLASSES, by_color=False)
    rewrite(root)
    return root


def rows() -> list[dict[str, str]]:
    return [
        {
            "image1": f"frames/{number}.png",
            "image2": f"frames/{number + 1}.png",
            "flow": f"flow/{number}.flo",
            "labels1": f"labels/{number}.png",
            "labels2": f"labels/{number + 1}.png",
            "instances1": f"instances/{number}.png",
            "occlusion": f"occ/{number}.png",
            "scene": f"drive {number}",
            "split": "val" if number == 2 else "",
        }
        for number in range(3)
    ]


def rewrite(root: Path, number: int = 0, **changed: str) -> None:
    """Rewrite the table with some cells of one row changed."""
    made = rows()
    made[number] |= changed
    with (root / "pairs.csv").open("w", newline="") as file:
        out = csv.DictWriter(file, list(made[number]))
        out.writeheader()
        out.writerows(made)


def opened(root: Path, split: str = "train") -> FlowDataset:
    return open_dataset("files", root, split, WorldConfig())


def test_the_table_is_read(tmp_path: Path, drive: Sequence) -> None:
    dataset = opened(write(tmp_path, drive))
    assert [pair.id for pair in dataset.pairs] == ["frames/0", "frames/1"]
    assert [pair.scene for pair in dataset.pairs] == ["files/drive 0", "files/drive 1"]
    assert dataset.provides == {"labels1", "labels2", "instances1", "occluded1"}
    assert dataset.label_table == "train-ids"
    sample = dataset[1]
    np.testing.assert_array_equal(sample.image2, drive.images[2])
    np.testing.assert_array_equal(sample.flow, drive.flows[1])
    np.testing.assert_array_equal(sample.labels2, np.array([7, 3, 6, 0, 10])[drive.classes[2]])
    np.testing.assert_array_equal(sample.instances1, np.where(drive.classes[1] == CAR, 300, 0))
    np.testing.assert_array_equal(sample.occluded1, drive.occluded[1])
    assert [pair.id for pair in opened(tmp_path, "val").pairs] == ["frames/2"]
    report = check_dataset(dataset)
    assert report.sound, as_text(report)


def test_semicolons_a_spreadsheets_mark_and_json_lines_are_read(tmp_path: Path, drive: Sequence) -> None:
    whole = write(tmp_path, drive) / "pairs.csv"
    first = opened(tmp_path).pairs
    whole.write_text("\ufeff" + whole.read_text("utf-8").replace(",", ";"), encoding="utf-8")
    assert opened(tmp_path).pairs == first
    whole.unlink()
    lines = [json.dumps({name: text or None for name, text in row.items()}) for row in rows()]
    (tmp_path / "pairs.jsonl").write_text("\n".join(lines) + "\n", "utf-8")
    assert opened(tmp_path).pairs == first


def test_a_pair_without_a_file_that_others_have_is_unknown_there(tmp_path: Path, drive: Sequence) -> None:
    rewrite(write(tmp_path, drive), 1, flow="", labels2="", instances1="", occlusion="")
    dataset = opened(tmp_path)
    assert dataset.provides == {"labels1", "labels2", "instances1"}
    known, unknown = dataset[0], dataset[1]
    assert set(np.unique(known.labels2)) == {0, 3, 6, 7, 10}
    assert (unknown.labels2 == 255).all()
    assert not unknown.instances1.any()
    assert not unknown.valid.any()


def test_labels_of_second_frames_alone_are_read(tmp_path: Path, drive: Sequence) -> None:
    write(tmp_path, drive)
    (tmp_path / "pairs.csv").write_text("image1,image2,labels2\nframes/0.png,frames/1.png,labels/1.png\n")
    np.testing.assert_array_equal(opened(tmp_path)[0].labels2, np.array([7, 3, 6, 0, 10])[drive.classes[1]])


def test_a_name_may_have_a_line_separator(tmp_path: Path, drive: Sequence) -> None:
    write(tmp_path, drive)
    (tmp_path / "pairs.csv").unlink()
    write_image(tmp_path / "a\u2028b.png", drive.images[0])
    line = json.dumps({"image1": "a\u2028b.png", "image2": "frames/1.png"}, ensure_ascii=False)
    (tmp_path / "pairs.jsonl").write_text(line, encoding="utf-8")
    assert [pair.id for pair in opened(tmp_path).pairs] == ["a\u2028b"]


def test_masks_and_sparse_truth(tmp_path: Path, drive: Sequence) -> None:
    write_mask(write(tmp_path, drive) / "known.png", drive.classes[0] == CAR)
    rewrite(tmp_path, valid="known.png", sparse="yes")
    sample = opened(tmp_path)[0]
    assert sample.sparse
    np.testing.assert_array_equal(sample.valid, drive.classes[0] == CAR)
    assert not sample.flow[~sample.valid].any()


FAULTS = {
    "a scale that is no number": ({"scale_u": "half"}, "line 2: scale_u is 'half'"),
    "an ambiguous scale": ({"scale_v": "1,280"}, "line 2: scale_v is '1,280'.* 1.2800 or 1280"),
    "unknown channels": ({"instance_channels": "cyan"}, "line 2: instance_channels is 'cyan'"),
    "dsec in a .flo file": ({"encoding": "DSEC"}, "line 2: .*dsec .*flow/0.flo"),
    "no second frame": ({"image2": ""}, "line 2: .*no image2"),
    "a pair twice": (
        {"image1": "frames/1.png", "image2": "frames/2.png"},
        r"line 3: the pair frames/1.png frames/2.png .* line 2",
    ),
    "a pair twice, by another name": (
        {"image1": "frames/../frames/1.png", "image2": "./frames/2.png"},
        r"line 3: the pair frames/1.png frames/2.png",
    ),
    "one frame": ({"image2": "frames/0.png"}, "image1.*image2.*same"),
    "a strange split": (
        {"split": "holdout"},
        "split is 'holdout'.*train, val, test",
    ),
    "a strange encoding": ({"encoding": "sintel"}, "encoding is 'sintel'.*kitti, virtual-kitti"),
    "png without one": ({"flow": "flow/0.png"}, "flow/0.png .* encoding must be kitti"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_wrong_line_is_named(fault: str, tmp_path: Path, drive: Sequence) -> None:
    changed, message = FAULTS[fault]
    rewrite(write(tmp_path, drive), **changed)
    with pytest.raises(ValueError, match=message):
        opened(tmp_path)


def test_files_that_are_wrong_are_named(tmp_path: Path, drive: Sequence) -> None:
    write_ids(write(tmp_path, drive) / "small.png", np.zeros((8, 8), np.uint8))
    rewrite(tmp_path, labels1="small.png", flow="flow/none.flo")
    report = check_dataset(open_dataset("files", tmp_path, "train", WorldConfig(), may_be_empty=True))
    assert str(Path("flow/none.flo")) in report.contradictions[0]
    rewrite(tmp_path, labels1="small.png")
    (bad,) = check_dataset(open_dataset("files", tmp_path, "train", WorldConfig())).problems
    assert (bad.pair_id, bad.kind) == ("frames/0", "size")
    rewrite(tmp_path, valid="small.png")
    (bad,) = check_dataset(open_dataset("files", tmp_path, "train", WorldConfig())).problems
    assert (bad.path.name, bad.kind) == ("small.png", "size")


def test_smaller_labels_are_resized_to_their_frames(tmp_path: Path, drive: Sequence) -> None:
    full = opened(write(tmp_path, drive))[0]
    for path in (*tmp_path.glob("labels/*"), *tmp_path.glob("instances/*")):
        write_ids(path, read_ids(path)[::4, ::4])
    dataset = opened(tmp_path)
    window = Window(5, 9, 40, 50)
    with pytest.warns(SemraftWarning, match="resized"):
        sample, _ = dataset.read_window(dataset.pairs[0], lambda size: window)
    for field in ("labels1", "labels2", "instances1"):
        expected = getattr(full, field)[::4, ::4].repeat(4, axis=0).repeat(4, axis=1)
        np.testing.assert_array_equal(getattr(sample, field), window.of(expected))


@pytest.mark.parametrize("cut", [np.s_[1:, 1:], np.s_[::2, ::4]], ids=["cropped", "stretched"])
def test_labels_that_are_not_a_scaled_frame_get_a_remedy(cut: Any, tmp_path: Path, drive: Sequence) -> None:
    for path in write(tmp_path, drive).glob("labels/*"):
        write_ids(path, read_ids(path)[cut])
    (message,) = check_dataset(opened(tmp_path)).contradictions
    assert "nearest-neighbor" in message


def test_another_label_table_than_the_files_hold_is_named(tmp_path: Path, drive: Sequence) -> None:
    root = write(tmp_path, drive)
    for number, classes in enumerate(drive.classes):
        write_ids(root / "labels" / f"{number}.png", LABEL_IDS[classes])
    with pytest.raises(ValueError, match=r"Cityscapes labelIds.*labelTrainIds"):
        refuse_doubtful_table(opened(root))
    refuse_doubtful_table(open_dataset("files", root, "train", WorldConfig(), label_table="label-ids"))
    text = (root / "classes.csv").read_text("utf-8")
    (root / "classes.csv").write_text(text.replace("0,road,road", "0,lawn,terrain"), "utf-8")
    refuse_doubtful_table(opened(root))


@pytest.mark.usefixtures("as_command")
def test_errors_about_missing_data_suggest_a_fix(tmp_path: Path, drive: Sequence) -> None:
    with pytest.raises(ValueError, match="semraft data describe"):
        opened(tmp_path)
    root = write(tmp_path / "own", drive)
    (root / "classes.csv").unlink()
    with pytest.raises(ValueError, match=r"no classes.csv .*semraft data describe"):
        opened(root)
    assert open_dataset("files", root, "train", WorldConfig(), label_table="train-ids").provides
    (root / "pairs.csv").write_text("image1,image2\nframes/0.png,frames/1.png\n")
    with pytest.raises(ValueError, match=r"no row of .* has the split val; --data.split 0.2"):
        opened(root, "val")


CLASSES = """id,color,name,common,thing,moves
3,,lawn,terrain,,
11,,kart,car,yes,yes
12,,cone,street_object,yes,no
255,,rest,ignored,,
"""


def test_classes_of_ones_own(tmp_path: Path) -> None:
    (tmp_path / "classes.csv").write_text(CLASSES, "utf-8")
    table = as_public(read_own_table(tmp_path / "classes.csv"))
    ids = np.array([[3, 11, 12, 255]], np.uint8)
    write_ids(tmp_path / "ids.png", ids)
    np.testing.assert_array_equal(read_labels(tmp_path / "ids.png", table), [[2, 10, 5, 255]])
    assert table.stuff == (3, 255)
    write_ids(tmp_path / "more.png", ids + 1)
    with pytest.raises(DamagedFile, match=r"unknown ids: 0 .*, which .*classes.csv lacks"):
        read_labels(tmp_path / "more.png", table)
    (tmp_path / "colors.csv").write_text("name,color,common\nlawn,#00ff10,terrain\nkart,255 0 0,car\n")
    table = as_public(read_own_table(tmp_path / "colors.csv"))
    write_image(tmp_path / "colors.png", np.array([[[255, 0, 0], [0, 255, 16]]], np.uint8))
    np.testing.assert_array_equal(read_labels(tmp_path / "colors.png", table), [[10, 2]])


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("4,,lake,water,,", "line 6: 'lake' .* 'water'.*road, sidewalk"),
        ("4,,lake,raod,,", "line 6: 'lake'.*'raod'.*leave the cell empty"),
        ("4,,dog,vegetation,,yes", "'dog' can .*vegetation"),
        ("4,,bus,car,,no", "'bus' cannot .*car"),
        ("3,,lake,terrain,,", "line 6: 3 .* line 2"),
        ("4,,lawn,road,,", "line 6: 'lawn' has another common class"),
        ("254,,lake,terrain,,", "id is '254'.* 253.* 255"),
        ("4,,lake,terrain,perhaps,", "thing is 'perhaps'.*yes, no"),
        ("4,#12,lake,terrain,,", "color is '#12'"),
        ("4,,lake,terrain,,,,x", "line 6: has 8 cells.* 6 columns"),
    ],
)
def test_a_wrong_class_is_named(line: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "classes.csv").write_text(f"{CLASSES}{line}\n", "utf-8")
    with pytest.raises(ValueError, match=message):
        as_public(read_own_table(tmp_path / "classes.csv"))


def test_label_files_have_up_to_255_colours(tmp_path: Path) -> None:
    lines = ["color,name,common", *(f"#0000{number:02x},class {number},sky" for number in range(256))]
    (tmp_path / "classes.csv").write_text("\n".join(lines[:-1]), "utf-8")
    write_image(tmp_path / "a.png", np.full((2, 3, 3), (0, 0, 254), np.uint8))
    assert (read_labels(tmp_path / "a.png", as_public(read_own_table(tmp_path / "classes.csv"))) == 7).all()
    (tmp_path / "classes.csv").write_text("\n".join(lines), "utf-8")
    with pytest.raises(ValueError, match="has 256 classes"):
        as_public(read_own_table(tmp_path / "classes.csv"))


def test_another_mapping_is_other_data(tmp_path: Path, drive: Sequence) -> None:
    public = fingerprint(opened(write(tmp_path, drive)))
    text = (tmp_path / "classes.csv").read_text("utf-8")
    (tmp_path / "classes.csv").write_text(text.replace("building,building", "building,barrier"), "utf-8")
    changed = fingerprint(opened(tmp_path))
    assert changed != public
    rewrite(tmp_path, sparse="yes")
    assert fingerprint(opened(tmp_path)) != changed


def test_packing_does_not_resume_after_a_table_changed(tmp_path: Path, drive: Sequence) -> None:
    root = write(tmp_path / "own", drive)

    def stop(results: Iterable[Any], total: int) -> list[Any]:
        raise InterruptedError(next(iter(results)))

    def source(split: str) -> FlowDataset:
        return opened(root, split)

    with pytest.raises(InterruptedError):
        packed.pack(source, root, tmp_path / "pack", ["train"], progress=stop)
    text = (root / "classes.csv").read_text("utf-8")
    (root / "classes.csv").write_text(text.replace("building,building", "building,barrier"), "utf-8")
    with pytest.raises(ValueError, match=r"unfinished.*different"):
        packed.pack(source, root, tmp_path / "pack", ["train"])


def test_runs_mix_hold_out_and_pack_them(tmp_path: Path, drive: Sequence) -> None:
    root = write(tmp_path / "own", drive)
    config = DataConfig(train="files:0.5,world:0.5", root=str(root), validation=("files",))
    assert training_data(config)[1] == [0.5, 0.5]
    assert len(validation_data(config)[0]["files-val"][0]) == 1
    with pytest.raises(ValueError, match="share a frame"):
        training_data(replace(config, train="files", split="0.5"))
    (root / "held-out.txt").write_text("drive 0", encoding="utf-8")
    held = replace(config, train="files", train_split="all", split=str(root / "held-out.txt"))
    (train,), _ = training_data(held)
    validated = validation_data(held)[0]["files-val"][0]
    assert {len(train), len(validated)} == {1}
    rewrite(root, 1, flow="", labels1="", labels2="")
    table = root / "pairs.csv"  # Frame 1 has labels in the first pair and none in the second.
    table.write_text(re.sub(r",instances(1|/\d\.png)", "", table.read_text("utf-8")), "utf-8")
    packed.pack(lambda split: opened(root, split), root, tmp_path / "pack", ["train"])
    source, copy = opened(root), open_dataset("files", tmp_path / "pack", "train", WorldConfig())
    assert fingerprint(copy) == fingerprint(source)
    for number in range(2):
        for field in ("image2", "flow", "valid", "labels1", "labels2"):
            np.testing.assert_array_equal(getattr(copy[number], field), getattr(source[number], field))


def test_a_pack_keeps_per_pair_settings(tmp_path: Path, drive: Sequence) -> None:
    root, out = write(tmp_path / "own", drive), tmp_path / "pack"
    pairs = ["frames/0.png,frames/1.png,occ/0.png,yes", "frames/0.png,frames/2.png,occ/1.png,"]
    (root / "pairs.csv").write_text("\n".join(["image1,image2,occlusion,sparse", *pairs]), "utf-8")
    source = opened(root)
    for _ in range(2):
        packed.pack(lambda split: source, root, out, ["train"])
        copy = open_dataset("files", out, "train", WorldConfig())
        for number, is_sparse in enumerate((True, False)):
            assert copy[number].sparse == source[number].sparse == is_sparse
            np.testing.assert_array_equal(copy[number].occluded1, source[number].occluded1)
        begun = json.loads((out / packed.MANIFEST).read_text("utf-8"))
        del begun["splits"]
        (out / packed.UNFINISHED).write_text(json.dumps(begun))
        (out / packed.MANIFEST).unlink()
