"""The FlyingThings3D subset numbers frames across sequences, so only missing flow files mark their ends."""

from pathlib import Path

import numpy as np
import pytest

from semraft.data.datasets import flying_things, flying_things_subset
from semraft.sample import DamagedFile
from tests.unit.data.fake_trees import (
    color_image,
    cut_off,
    flow_field,
    valid_mask,
    write_flying_things_subset,
)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    write_flying_things_subset(tmp_path / "train", 0, frames=3)
    write_flying_things_subset(tmp_path / "train", 3, frames=2)
    write_flying_things_subset(tmp_path / "val", 0, frames=2)
    return tmp_path


def test_pairs(root: Path) -> None:
    dataset = flying_things_subset.index(root, "train")
    assert {pair.id: (pair.files["image2"].name, pair.scene[-7:]) for pair in dataset.pairs} == {
        "clean/left/future/0000000": ("0000001.png", "0000000"),
        "clean/left/future/0000001": ("0000002.png", "0000000"),
        "clean/left/future/0000003": ("0000004.png", "0000003"),
        "clean/left/past/0000001": ("0000000.png", "0000000"),
        "clean/left/past/0000002": ("0000001.png", "0000000"),
        "clean/left/past/0000004": ("0000003.png", "0000003"),
    }
    assert dataset.problems == ()
    assert dataset.provides == {"occluded1"}
    validation = flying_things_subset.index(root, "val")
    assert {pair.scene for pair in validation.pairs} == {"flying-things-subset/val/0000000"}


def test_the_final_rendering(root: Path) -> None:
    (root / "train/image_clean").rename(root / "train/image_final")
    dataset = flying_things_subset.index(root, "val").pairs + flying_things_subset.index(root, "train").pairs
    assert [pair.id.partition("/")[0] for pair in dataset] == ["clean"] * 2 + ["final"] * 6


def test_values(root: Path) -> None:
    dataset = flying_things_subset.index(root, "train")
    for sample, shift_px, numbers in ((dataset[0], 0.0, (0, 1)), (dataset[3], 0.5, (1, 0))):
        np.testing.assert_array_equal(sample.flow, np.where(valid_mask()[..., None], flow_field(shift_px), 0))
        np.testing.assert_array_equal(sample.valid, valid_mask())
        np.testing.assert_array_equal(sample.image1, color_image(numbers[0]))
        np.testing.assert_array_equal(sample.image2, color_image(numbers[1]))
    # v is row / 2 - 3 / 4 and the last row is 5, so row 4 leaves the frame and row 3 stays inside.
    assert dataset[0].occluded1[3].tolist() == [False] * 5 + [True] + [False] * 3
    assert dataset[0].occluded1[4].all()


def test_missing_and_damaged_files_are_named(root: Path) -> None:
    (root / "train/image_clean/left/0000002.png").unlink()
    (root / "train/flow_occlusions/left/into_future/0000003.png").unlink()
    dataset = flying_things_subset.index(root, "train")
    assert [pair.id[-7:] for pair in dataset.pairs] == ["0000000", "0000001", "0000004"]
    assert [(bad.pair_id[-7:], bad.kind, bad.path.name) for bad in dataset.problems] == [
        ("0000001", "missing", "0000002.png"),
        ("0000003", "missing", "0000003.png"),
        ("0000002", "missing", "0000002.png"),
    ]
    cut_off(root / "train/flow/left/into_future/0000000.flo")
    with pytest.raises(DamagedFile, match=r"into_future[/\\]0000000\.flo"):
        dataset[0]


def test_wrong_root(root: Path) -> None:
    with pytest.raises(ValueError, match=r"no folder .*nowhere[/\\]train[/\\]flow"):
        flying_things_subset.index(root / "nowhere", "train")
    with pytest.raises(ValueError, match=r"flying-things: .* holds the subset: .* flying-things-subset"):
        flying_things.index(root, "train")


def test_root_may_be_the_folder_that_the_archives_were_unpacked_in(tmp_path: Path) -> None:
    write_flying_things_subset(tmp_path / "FlyingThings3D_subset" / "train", 0, frames=3)
    inner = flying_things_subset.index(tmp_path / "FlyingThings3D_subset", "train")
    assert flying_things_subset.index(tmp_path, "train").pairs == inner.pairs != ()
