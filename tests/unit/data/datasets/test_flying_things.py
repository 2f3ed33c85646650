"""FlyingThings3D has two render passes, flow in both directions, and end frames without a partner."""

import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft.data.datasets import flying_things
from semraft.data.files.formats import write_flow
from semraft.sample import DamagedFile, WrongSize
from tests.unit.data.fake_trees import color_image, cut_off, flow_field, valid_mask, write_flying_things


def test_a_sequence_without_flow_is_reported(tmp_path: Path) -> None:
    for sequence in ("A/0000", "C/0042"):
        write_flying_things(tmp_path, "TRAIN", sequence, [6, 7])
    shutil.rmtree(tmp_path / "optical_flow/TRAIN/C")
    dataset = flying_things.index(tmp_path, "train", renderings=("clean",))
    assert len(dataset) == len(dataset.problems) == 2


def test_pairs(tmp_path: Path) -> None:
    write_flying_things(tmp_path, "TRAIN", "A/0000", [6, 7, 8])
    write_flying_things(tmp_path, "TRAIN", "C/0042", [6, 7])
    write_flying_things(tmp_path, "TEST", "A/0000", [6, 7])
    dataset = flying_things.index(tmp_path, "train", renderings=("clean",))
    assert {pair.id: pair.files["image2"].name for pair in dataset.pairs} == {
        "clean/A/0000/left/future/0006": "0007.png",
        "clean/A/0000/left/future/0007": "0008.png",
        "clean/A/0000/left/past/0007": "0006.png",
        "clean/A/0000/left/past/0008": "0007.png",
        "clean/C/0042/left/future/0006": "0007.png",
        "clean/C/0042/left/past/0007": "0006.png",
    }
    assert dataset.problems == ()
    assert dataset.pairs[0].files["flow"].name == "OpticalFlowIntoFuture_0006_L.pfm"
    assert dataset.pairs[3].files["flow"].name == "OpticalFlowIntoPast_0008_L.pfm"
    assert len(flying_things.index(tmp_path, "train")) == 12
    test = flying_things.index(tmp_path, "val")
    assert {pair.scene for pair in test.pairs} == {"flying-things/TEST/A/0000"}


def test_values(tmp_path: Path) -> None:
    write_flying_things(tmp_path, "TRAIN", "A/0000", [6, 7])
    dataset = flying_things.index(tmp_path, "train", renderings=("clean",))
    future, past = dataset[0], dataset[1]
    for sample, shift_px, numbers in ((future, 0.0, (6, 7)), (past, 0.5, (7, 6))):
        truth = np.where(valid_mask()[..., None], flow_field(shift_px), 0)
        np.testing.assert_array_equal(sample.flow, truth)
        np.testing.assert_array_equal(sample.valid, valid_mask())
        np.testing.assert_array_equal(sample.image1, color_image(numbers[0]))
        np.testing.assert_array_equal(sample.image2, color_image(numbers[1]))


def test_missing_empty_damaged_and_wrong_size_files_are_named(tmp_path: Path) -> None:
    write_flying_things(tmp_path, "TRAIN", "A/0000", [6, 7, 8, 9, 10])
    images, flows = tmp_path / "frames_cleanpass/TRAIN/A/0000/left", tmp_path / "optical_flow/TRAIN/A/0000"
    (images / "0010.png").unlink()
    (flows / "into_future/left/OpticalFlowIntoFuture_0008_L.pfm").write_bytes(b"")
    dataset = flying_things.index(tmp_path, "train", renderings=("clean",))
    assert [pair.id[-4:] for pair in dataset.pairs] == ["0006", "0007", "0007", "0008", "0009"]
    assert [(bad.pair_id[-4:], bad.kind, bad.path.name) for bad in dataset.problems] == [
        ("0008", "empty", "OpticalFlowIntoFuture_0008_L.pfm"),
        ("0009", "missing", "0010.png"),
        ("0010", "missing", "0010.png"),
    ]
    cut_off(flows / "into_future/left/OpticalFlowIntoFuture_0006_L.pfm")
    with pytest.raises(DamagedFile, match=r"OpticalFlowIntoFuture_0006_L\.pfm"):
        dataset[0]
    write_flow(flows / "into_future/left/OpticalFlowIntoFuture_0007_L.pfm", np.zeros((6, 8, 2), np.float32))
    with pytest.raises(WrongSize, match=r"OpticalFlowIntoFuture_0007_L\.pfm: is 8x6"):
        dataset[1]


def test_wrong_root(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"no folder .*optical_flow[/\\]TEST"):
        flying_things.index(tmp_path, "val")
    (tmp_path / "optical_flow/TEST").mkdir(parents=True)
    with pytest.raises(ValueError, match=r"no folder .*frames_cleanpass.TEST or .*frames_finalpass.TEST"):
        flying_things.index(tmp_path, "val")


@pytest.mark.parametrize("quality", [101, 95], ids=["lossless", "lossy"])
def test_webp_frames(tmp_path: Path, quality: int) -> None:
    write_flying_things(tmp_path, "TRAIN", "B/0001", [6, 7])
    expected = list(flying_things.index(tmp_path, "train"))
    for folder in list(tmp_path.glob("frames_*pass")):
        for path in list(folder.rename(f"{folder}_webp").rglob("*.png")):
            cv2.imwrite(
                str(path.with_suffix(".webp")), cv2.imread(str(path)), [cv2.IMWRITE_WEBP_QUALITY, quality]
            )
            path.unlink()
    found = list(flying_things.index(tmp_path, "train"))
    assert [sample.id for sample in found] == [sample.id for sample in expected] != []
    assert np.abs(found[0].image2.astype(int) - expected[0].image2).mean() <= (0 if quality > 100 else 6)
