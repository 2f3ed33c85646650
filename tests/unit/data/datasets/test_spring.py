"""Spring stores flow at twice the image resolution, for both cameras and both directions."""

import shutil
import sys
from pathlib import Path

import numpy as np
import pytest

from semraft.data.datasets import spring
from semraft.sample import DamagedFile, WrongSize
from tests.unit.data.fake_trees import (
    HEIGHT,
    WIDTH,
    color_image,
    cut_off,
    flow_field,
    valid_mask,
    write_spring,
)


def test_pairs(tmp_path: Path) -> None:
    write_spring(tmp_path / "spring", "0001", frames=3)
    write_spring(tmp_path / "spring", "0005", frames=2)
    dataset = spring.index(tmp_path / "spring", "train")
    partners = {pair.id: pair.files["image2"].name for pair in dataset.pairs}
    assert partners == {
        f"{scene}/{direction}_{camera}_{frame:04d}": f"frame_{camera}_{partner:04d}.png"
        for camera in ("left", "right")
        for scene, direction, frame, partner in (
            *(("0001", "FW", 1, 2), ("0001", "FW", 2, 3), ("0001", "BW", 2, 1), ("0001", "BW", 3, 2)),
            *(("0005", "FW", 1, 2), ("0005", "BW", 2, 1)),
        )
    }
    assert {pair.scene for pair in dataset.pairs} == {"spring/0001", "spring/0005"}
    assert dataset.problems == ()
    assert dataset.provides == {"occluded1"}
    assert dataset.pairs == spring.index(tmp_path, "val").pairs


def test_values(tmp_path: Path) -> None:
    write_spring(tmp_path, "0001", frames=2)
    forward, backward, *_ = spring.index(tmp_path, "train")
    for sample, shift_px, numbers in ((forward, 0.0, (1, 2)), (backward, 0.5, (2, 1))):
        expected = flow_field(shift_px)
        expected[2, 3] += 10
        np.testing.assert_array_equal(sample.flow, np.where(valid_mask()[..., None], expected, 0))
        np.testing.assert_array_equal(sample.valid, valid_mask())
        np.testing.assert_array_equal(sample.image1, color_image(numbers[0]))
        np.testing.assert_array_equal(sample.image2, color_image(numbers[1]))
    occluded = np.zeros((HEIGHT, WIDTH), bool)
    occluded[:, 5] = occluded[-1, -1] = True
    np.testing.assert_array_equal(forward.occluded1, occluded)


def test_partial_downloads(tmp_path: Path) -> None:
    write_spring(tmp_path, "0001", frames=2)
    scene = tmp_path / "train/0001"
    for folder in ("maps", "flow_BW_left", "flow_FW_right", "flow_BW_right", "frame_right"):
        shutil.rmtree(scene / folder)
    dataset = spring.index(tmp_path, "train")
    assert ([pair.id for pair in dataset.pairs], dataset.problems) == (["0001/FW_left_0001"], ())
    assert dataset[0].occluded1 is None


def test_missing_damaged_and_wrong_size_files_are_named(tmp_path: Path) -> None:
    write_spring(tmp_path, "0001", frames=4)
    flows = tmp_path / "train/0001/flow_FW_left"
    (flows / "flow_FW_left_0003.flo5").unlink()
    dataset = spring.index(tmp_path, "train")
    assert [(bad.pair_id, bad.kind) for bad in dataset.problems] == [("0001/FW_left_0003", "missing")]
    cut_off(flows / "flow_FW_left_0001.flo5")
    with pytest.raises(DamagedFile, match=r"flow_FW_left_0001\.flo5: .*HDF5"):
        dataset[0]
    with pytest.importorskip("h5py").File(flows / "flow_FW_left_0002.flo5", "w") as file:
        file["flow"] = flow_field()
    with pytest.raises(WrongSize, match=r"0002\.flo5: is 9x6 .* expected 18x12, twice frame_left_0002\.png"):
        dataset[1]
    with pytest.importorskip("h5py").File(flows / "flow_FW_left_0002.flo5", "w") as file:
        file["disparity"] = flow_field()
    with pytest.raises(DamagedFile, match="`flow`"):
        dataset[1]


def test_without_h5py(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_spring(tmp_path, "0001", frames=2)
    monkeypatch.setitem(sys.modules, "h5py", None)
    with pytest.raises(ValueError, match=r"pip install .h5py|Python 3.14"):
        spring.index(tmp_path, "train")


def test_wrong_root(tmp_path: Path) -> None:
    pytest.importorskip("h5py")
    with pytest.raises(ValueError, match=r"spring: no folder .*train or .*spring[/\\]train"):
        spring.index(tmp_path, "train")
