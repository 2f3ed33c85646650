"""The spelling of a root or of a camera's name does not change the pairs."""

from pathlib import Path

import pytest

from semraft.data.datasets import kitti_raw, viper
from semraft.data.frames import consecutive


def test_vipers_training_folder_is_not_read_as_val_from_inside(tmp_path, monkeypatch):
    (tmp_path / "train" / "flow").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "train")
    with pytest.raises(ValueError, match="holds train"):
        viper.index(Path(), "val")


def test_a_drive_keeps_its_name_as_the_parent_folder(tmp_path, monkeypatch):
    images = tmp_path / "drive_sync" / kitti_raw.IMAGES
    images.mkdir(parents=True)
    for number in (0, 1):
        (images / f"{number:010d}.png").touch()
    monkeypatch.chdir(images.parent)
    assert kitti_raw.index(Path(".."), "val").problems[0].pair_id == "drive_sync/0000000000"


@pytest.mark.parametrize("drives", [[1], [1, 2]])
def test_a_counter_after_the_word_dashcam_is_not_a_camera(drives):
    frames = [[Path(f"drive{drive}_dashcam_{k:04}.png") for k in range(3)] for drive in drives]
    found = consecutive([frame for some in frames for frame in some])
    assert found == [[(a, b), (b, c)] for a, b, c in frames]
