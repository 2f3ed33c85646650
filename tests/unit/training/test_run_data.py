"""The data that a run trains and validates on, and what the run records about it."""

import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import DataConfig, OptimConfig, WorldConfig
from semraft.data.loader import training_batches
from semraft.data.synthetic.world.export import synthesize
from semraft.sample import IGNORE_LABEL, DamagedFile, required
from semraft.training.records.data_changes import require_same_data
from semraft.training.run_data import data_record, fingerprint, training_data, validation_data


@pytest.fixture(scope="module")
def folders(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("data")
    synthesize(root / "viper", "viper", train=3, val=2, size=(64, 96), seed=0, progress=False)
    synthesize(root / "kitti", "kitti", train=1, val=1, size=(64, 96), seed=0, progress=False)
    return root


STUDY = DataConfig(train="viper", validation=("viper", "kitti"), validation_pairs=1)


def test_each_set_has_a_root_of_its_own(folders: Path) -> None:
    config = replace(STUDY, root=f"viper={folders / 'viper'},kitti={folders / 'kitti'}")
    drawn, left_out = validation_data(config)
    assert {split: len(indices) for split, (_, indices) in drawn.items()} == {"viper-val": 1, "kitti": 2}
    assert left_out == []


def test_one_folder_above_them_all(folders: Path) -> None:
    drawn, left_out = validation_data(replace(STUDY, root=str(folders)))
    assert list(drawn) == ["viper-val", "kitti"]
    assert left_out == []


def test_a_validation_set_that_is_not_there_is_left_out_and_named(folders: Path) -> None:
    drawn, left_out = validation_data(replace(STUDY, root=str(folders / "viper")))
    assert list(drawn) == ["viper-val"]
    assert len(left_out) == 1
    assert left_out[0].startswith("kitti: no root given")


def test_a_root_that_is_given_must_hold_the_set(folders: Path) -> None:
    with pytest.raises(ValueError, match="nowhere"):
        validation_data(replace(STUDY, root=f"viper={folders / 'viper'},kitti=/nowhere"))


def test_the_record_names_every_pair_of_the_draw(folders: Path) -> None:
    config = replace(STUDY, root=str(folders), train_pairs=2)
    training, weights = training_data(config)
    drawn, left_out = validation_data(config)
    record = data_record(training, drawn, left_out)
    assert weights == [1.0]
    assert record["data"]["train"][0]["pairs"] == 2
    (drawn_id,) = record["data"]["validation"]["viper-val"]["ids"]
    assert drawn_id.startswith("val/")
    again = data_record(training_data(config)[0], *validation_data(config))
    assert again == record


@pytest.mark.usefixtures("as_command")
def test_damaged_files_are_refused_or_skipped_and_missing_ones_reported(
    folders: Path, tmp_path: Path
) -> None:
    root = tmp_path / "viper"
    shutil.copytree(folders / "viper", root)
    images = sorted((root / "train" / "img").rglob("*_00011.*"))
    images[0].unlink()
    config = replace(STUDY, root=str(root), validation=())
    training, _ = training_data(config)
    assert len(training[0]) == 2
    (warning,) = data_record(training, {}, [])["warnings"]
    assert "1 files cannot be used" in warning
    assert images[0].name in warning
    images[1].write_bytes(b"")
    with pytest.raises(DamagedFile, match=images[1].name) as refusal:
        training_data(config)
    assert "--data.damaged skip" in str(refusal.value)
    assert len(training_data(replace(config, damaged="skip"))[0][0]) == 1


def test_a_damaged_first_frame_does_not_stop_the_record(folders: Path, tmp_path: Path) -> None:
    shutil.copytree(folders / "viper", tmp_path / "viper")
    training, _ = training_data(replace(STUDY, root=str(tmp_path / "viper")))
    before = fingerprint(training[0])
    first = training[0].pairs[0].files["image1"]
    first.write_bytes(b"no picture".ljust(first.stat().st_size))
    assert fingerprint(training[0]) != before


def test_the_fingerprint_tells_data_apart(folders: Path) -> None:
    def world(seed: int) -> str:
        config = DataConfig(world=WorldConfig(size=(64, 96), scenes=2, seed=seed))
        return fingerprint(training_data(config)[0][0])

    assert world(0) == world(0)
    assert world(0) != world(1)


@pytest.mark.usefixtures("as_command")
def test_a_condition_without_truth_must_be_there() -> None:
    world = WorldConfig(size=(64, 96), scenes=20)
    with pytest.raises(ValueError, match=r"--data\.no-truth-in rain: .* conditions are clear, .*night"):
        training_data(DataConfig(world=world, no_truth_in=("night", "rain")))


def test_a_run_is_resumed_on_the_data_it_began_with(
    folders: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(folders / "viper", tmp_path / "viper")
    config = replace(STUDY, root=str(tmp_path), validation=("viper", "world"), validation_pairs=2)
    training, drawn = training_data(config)[0], validation_data(config)[0]
    record = data_record(training, drawn, [])["data"]
    require_same_data(record, training, drawn, "refuse")
    for less in ({}, {"train": [{}]}, {"train": [{"name": "viper"}], "validation": {"viper-val": {}}}):
        require_same_data(less, training, drawn, "refuse")  # An older version recorded fewer fields.
    next(tmp_path.glob("viper/val/flow/*/*.npz")).unlink()
    fewer = validation_data(config)[0]
    capsys.readouterr()
    with pytest.raises(ValueError, match=r"viper-val has 1 .*had 2"):
        require_same_data(record, training, fewer, "refuse")
    assert capsys.readouterr().err == ""
    require_same_data(record, training, fewer, "skip")
    assert "! validation set viper-val has 1 pairs" in capsys.readouterr().err


@pytest.mark.extended
def test_resuming_asks_for_the_same_data(
    folders: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(folders / "viper", tmp_path / "viper")
    small = (
        "--data.train viper --data.validation viper --data.crop 64 64 --data.validation-pairs 2 --device cpu"
    )
    few = "--optim.steps 1 --optim.batch 1 --num-updates 1 --validation-updates 1 --data.workers 0"
    run = str(tmp_path / "run")
    command = ["train", "world-base", *small.split(), *few.split(), "--data.root", str(tmp_path / "viper")]
    assert main.run([*command, "--output", run]) == 0
    moved = (tmp_path / "viper").rename(tmp_path / "moved")
    assert main.run(["train", "--resume", run, "--extend", "1", "--data.root", str(moved)]) == 0
    next(moved.glob("val/flow/*/*.npz")).unlink()
    assert main.run(["train", "--resume", run, "--extend", "1"]) == 2
    assert re.search("viper-val has 1 .*had 2", capsys.readouterr().err)


@pytest.mark.extended
def test_moved_data_must_include_every_validation_set(folders: Path, tmp_path: Path) -> None:
    def train(root: str, **more: bool) -> Path:
        data = {"train": "viper", "validation": ["kitti"], "root": root, "crop": [64, 64], "workers": 0}
        few = {"optim": {"steps": 1, "batch": 1}, "num_updates": 1, "validation_updates": 1}
        return semraft.train("world-base", output=tmp_path / "run", data=data, device="cpu", **few, **more)

    train(f"viper={folders / 'viper'},kitti={folders / 'kitti'}")
    with pytest.raises(ValueError, match=r"validates on kitti.*kitti=FOLDER"):
        train(f"viper={folders / 'viper'}", resume=True)


def test_pictures_only_affects_only_the_named_dataset(folders: Path) -> None:
    whole = DataConfig(train="viper,kitti", root=str(folders), crop=(64, 64), workers=0)
    before, after = (
        next(training_batches(*training_data(config), config, 0, OptimConfig(steps=1, batch=8))).batch
        for config in (whole, replace(whole, pictures_only=("kitti",)))
    )
    kitti = torch.tensor([name.isdigit() for name in after.ids])
    assert before.valid[kitti].any()
    assert not after.valid[kitti].any()
    assert not after.flow[kitti].any()
    assert after.occluded1 is None
    assert torch.equal(after.flow[~kitti], before.flow[~kitti])
    assert torch.equal(after.image2, before.image2)
    for labels in (after.labels1, after.labels2):
        assert torch.equal((required(labels) == IGNORE_LABEL).flatten(1).all(1), kitti)
    with pytest.raises(ValueError, match=r"pictures.only.*sintel.*viper, kitti"):
        training_data(replace(whole, pictures_only=("sintel",)))
