"""HD1K uses KITTI's encoding, and the last frame of each drive has flow but no partner."""

from pathlib import Path

import numpy as np
import pytest

from semraft.data.datasets import hd1k
from semraft.sample import DamagedFile
from tests.unit.data.fake_trees import color_image, cut_off, flow_field, valid_mask, write_hd1k


def test_pairs(tmp_path: Path) -> None:
    write_hd1k(tmp_path, 0, [0, 1, 2])
    write_hd1k(tmp_path, 2, [10, 11])  # Drive 1 is missing, but later drives must still be found.
    (tmp_path / "hd1k_challenge/image_2").mkdir(parents=True)
    dataset = hd1k.index(tmp_path, "train")
    assert {pair.id: pair.files["image2"].name for pair in dataset.pairs} == {
        "000000_0000": "000000_0001.png",
        "000000_0001": "000000_0002.png",
        "000002_0010": "000002_0011.png",
    }
    assert {pair.scene for pair in dataset.pairs} == {"hd1k/000000", "hd1k/000002"}
    assert dataset.problems == ()
    assert dataset.sparse
    assert dataset.pairs == hd1k.index(tmp_path, "val").pairs


def test_frames_numbered_in_steps(tmp_path: Path) -> None:
    write_hd1k(tmp_path, 0, [0, 5, 15, 20])
    dataset = hd1k.index(tmp_path, "train")
    assert [pair.id for pair in dataset.pairs] == ["000000_0000", "000000_0015"]
    assert [(bad.pair_id, bad.path.name) for bad in dataset.problems] == [("000000_0005", "000000_0010.png")]


def test_values(tmp_path: Path) -> None:
    write_hd1k(tmp_path, 0, [10, 11])
    sample = hd1k.index(tmp_path, "val")[0]
    assert (sample.dataset, sample.sparse) == ("hd1k", True)
    np.testing.assert_array_equal(sample.valid, valid_mask())
    np.testing.assert_array_equal(sample.flow, flow_field())
    np.testing.assert_array_equal(sample.image1, color_image(10))
    np.testing.assert_array_equal(sample.image2, color_image(11))


def test_missing_empty_and_damaged_files_are_named(tmp_path: Path) -> None:
    write_hd1k(tmp_path, 0, [0, 1, 2, 3, 4])
    (tmp_path / "hd1k_input/image_2/000000_0004.png").unlink()
    (tmp_path / "hd1k_flow_gt/flow_occ/000000_0002.png").write_bytes(b"")
    dataset = hd1k.index(tmp_path, "train")
    assert [pair.id for pair in dataset.pairs] == ["000000_0000", "000000_0001"]
    assert [(bad.pair_id, bad.kind, bad.path.name) for bad in dataset.problems] == [
        ("000000_0002", "empty", "000000_0002.png"),
        ("000000_0003", "missing", "000000_0004.png"),
    ]
    cut_off(tmp_path / "hd1k_flow_gt/flow_occ/000000_0001.png")
    with pytest.raises(DamagedFile, match=r"flow_occ[/\\]000000_0001\.png"):
        dataset[1]


def test_wrong_root(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"hd1k: no folder .*hd1k_flow_gt[/\\]flow_occ"):
        hd1k.index(tmp_path, "train")
    (tmp_path / "hd1k_flow_gt/flow_occ").mkdir(parents=True)
    with pytest.raises(ValueError, match=r"hd1k: no folder .*hd1k_input[/\\]image_2"):
        hd1k.index(tmp_path, "train")
