"""Opening a dataset by name, and the errors that describe its expected layout."""

import dataclasses
from pathlib import Path

import numpy as np
import pytest

from semraft.config import DataConfig, RunConfig, WorldConfig
from semraft.data import DATASETS, open_dataset
from semraft.data.files.pictures import write_image
from semraft.plugins.records import require_parts
from semraft.sample import FlowSample, Window, WrongSize
from semraft.training.run_data import training_data
from tests.unit.data.fake_trees import HEIGHT, WIDTH, color_image, write_kitti, write_tree, write_viper


def test_names() -> None:
    assert set(DATASETS) == {
        "camvid",
        "viper",
        "virtual-kitti",
        "kitti",
        "kitti-2012",
        "kitti-raw",
        "kitti-raw-moving",
        "flying-chairs",
        "flying-things",
        "flying-things-clean",
        "flying-things-subset",
        "sintel",
        "sintel-final",
        "hd1k",
        "spring",
        "files",
        "world",
        "shapes",
    }
    for index in DATASETS.values():
        assert len((index.__doc__ or "").splitlines()[0]) > 20


def test_open(tmp_path: Path) -> None:
    write_viper(tmp_path, "val", "001", [10])
    dataset = open_dataset("viper", tmp_path, "val", WorldConfig())
    assert (dataset.name, dataset.split, len(dataset)) == ("viper", "val", 1)


def test_the_world_needs_no_root() -> None:
    dataset = open_dataset("world", None, "train", WorldConfig(size=(64, 96), scenes=3))
    assert len(dataset) == 3
    assert dataset[0].flow.shape == (64, 96, 2)


@pytest.mark.parametrize(
    ("name", "split", "message"),
    [
        ("vipers", "train", "'vipers'.* viper, virtual-kitti, "),
        ("viper", "test", "expected 'train' or 'val', got 'test'"),
        ("viper", "val", r"viper: no folder .*[/\\]val[/\\]flow or .*[/\\]flow"),
        ("kitti", "val", r"kitti: no folder .*[/\\]training[/\\]flow_occ or "),
    ],
)
def test_wrong_calls_say_what_was_expected(tmp_path: Path, name: str, split: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        open_dataset(name, tmp_path, split, WorldConfig())


def test_root_that_is_not_given_or_not_there(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="viper: no root"):
        open_dataset("viper", None, "val", WorldConfig())
    with pytest.raises(ValueError, match=r"nowhere.*not a folder"):
        open_dataset("viper", tmp_path / "nowhere", "val", WorldConfig())


def test_nothing_usable_names_the_files(tmp_path: Path) -> None:
    write_kitti(tmp_path / "training", [3])
    (tmp_path / "training/image_2/000003_11.png").unlink()
    with pytest.raises(ValueError, match=r"val pair; 1 file.*000003_11\.png \(missing\)"):
        open_dataset("kitti", tmp_path, "val", WorldConfig())
    for kind in ("image_2", "flow_occ"):
        (tmp_path / "training" / kind / "000003_10.png").unlink()
    with pytest.raises(ValueError, match=r"no file.*named"):
        open_dataset("kitti", tmp_path, "val", WorldConfig())


FILES = (
    *("viper", "virtual-kitti", "kitti", "flying-chairs", "flying-things", "sintel"),
    *("flying-things-subset", "hd1k", "spring"),
)


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize(
    "window", [Window(0, 0, HEIGHT, WIDTH), Window(1, 2, 3, 5), Window(HEIGHT - 2, 0, 2, 3)]
)
def test_a_part_is_the_same_part_of_the_whole(name: str, window: Window, tmp_path: Path) -> None:
    write_tree(name, tmp_path)
    dataset = open_dataset(name, tmp_path, "train", WorldConfig())
    asked: list[tuple[int, int]] = []

    def choose(frame: tuple[int, int]) -> Window:
        asked.append(frame)
        return window

    part, frame = dataset.read_part(dataset.pairs[0], choose)
    assert frame == (HEIGHT, WIDTH)
    assert asked == [frame]
    whole = dataset[0].part(window)
    for field in dataclasses.fields(FlowSample):
        ours, theirs = getattr(part, field.name), getattr(whole, field.name)
        if isinstance(theirs, np.ndarray):
            assert ours.dtype == theirs.dtype
            np.testing.assert_array_equal(ours, theirs, field.name)
        else:
            assert ours == theirs


@pytest.mark.parametrize("name", FILES)
def test_a_part_of_files_of_two_sizes_is_refused(name: str, tmp_path: Path) -> None:
    write_tree(name, tmp_path)
    dataset = open_dataset(name, tmp_path, "train", WorldConfig())
    second = dataset.pairs[0].files["image2"]
    write_image(second, color_image(1, HEIGHT + 1))
    with pytest.raises(WrongSize, match=rf"{second.name}: is {WIDTH}x{HEIGHT + 1} .* is {WIDTH}x{HEIGHT}"):
        dataset.read_part(dataset.pairs[0], lambda frame: Window(0, 0, 3, 4))


def test_own_folders_are_mixed_under_names_of_their_own(tmp_path: Path) -> None:
    for name, count in (("day", 1), ("night", 2)):
        (tmp_path / name).mkdir()
        for number in range(count + 1):
            (tmp_path / name / f"{number}.png").write_bytes(b"not read")
        rows = "".join(f"{number}.png,{number + 1}.png\n" for number in range(count))
        (tmp_path / name / "pairs.csv").write_text(f"image1,image2\n{rows}")
    roots = f"files-day={tmp_path / 'day'},files-night={tmp_path / 'night'}"
    config = RunConfig(data=DataConfig(train="files-day:1,files-night:3", root=roots))
    require_parts(config)
    datasets, _ = training_data(config.data)
    assert [(dataset.name, len(dataset)) for dataset in datasets] == [("files-day", 1), ("files-night", 2)]
