"""Scores on data that the weights were trained on are flagged."""

import hashlib
import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import semraft
from semraft.cli import main
from semraft.config import RunConfig, WorldConfig, changed
from semraft.data import open_dataset
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation.training_overlap import training_overlap
from semraft.models import correlation
from semraft.models.raft import raft_tiny
from semraft.storage.shipped import public, weights_file
from semraft.training import loop
from semraft.training.checks.weight_warnings import weight_warnings
from semraft.training.request import RunRequest
from tests.unit.data.fake_trees import enlarge_frames, write_sintel
from tests.unit.evaluation.checkpoints import named, write_run
from tests.unit.training.tiny_run import CONFIG


@pytest.mark.parametrize(
    ("weights", "dataset", "split", "is_flagged"),
    [
        ("raft-kitti", "kitti", "val", True),
        ("raft-large", "kitti", "val", True),
        ("raft-large", "sintel-final", "val", True),
        ("raft-large", "kitti-2012", "val", False),
        ("raft-things", "kitti", "val", False),
        ("raft-things", "flying-things", "train", True),
        ("raft-things", "flying-things", "val", False),
        ("small", "kitti", "val", False),
    ],
)
def test_public_weights(weights: str, dataset: str, split: str, is_flagged: bool) -> None:
    assert bool(training_overlap(weights, named(dataset, split))) == is_flagged


def test_a_run_inherits_the_training_data_of_its_start(tmp_path: Path) -> None:
    first = write_run(tmp_path / "first", changed(RunConfig(), model={"weights": "raft-large"}))
    config = changed(RunConfig(), model={"weights": first})
    second, kitti = write_run(tmp_path / "second", config), named("kitti", "val")
    assert "raft-large" in training_overlap(second, kitti)
    assert "raft-large" in training_overlap(str(tmp_path / "second"), kitti)
    (warning,) = weight_warnings(
        config, raft_tiny(), {"kitti": (kitti, (0,)), "viper-val": (named("viper", "val"), (0,))}
    )
    assert warning.startswith("kitti: ")


@pytest.fixture
def sintel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    enlarge_frames(monkeypatch)
    for scene, frames in (("alley_1", 3), ("cave_4", 2), ("temple_2", 4)):
        write_sintel(tmp_path / "sintel" / "training", scene, frames)
    (tmp_path / "val.txt").write_text("alley_1\n")
    return tmp_path / "sintel"


@pytest.mark.parametrize("name", ["sintel", "sintel-final"])
def test_a_run_without_a_record_of_its_scenes_is_listed_again(
    name: str, sintel: Path, tmp_path: Path
) -> None:
    config = changed(RunConfig(), data={"train": "sintel", "root": str(sintel)})
    whole = write_run(tmp_path / "whole", config)
    split = write_run(tmp_path / "split", changed(config, data={"split": str(tmp_path / "val.txt")}))
    dataset = open_dataset(name, sintel, "val", WorldConfig())
    assert "6 of the 6" in training_overlap(whole, dataset, sintel)
    assert "4 of the 6" in training_overlap(split, dataset, sintel)
    assert not training_overlap(split, dataset, sintel, ["sintel/alley_1"])
    assert not training_overlap(whole, dataset, tmp_path / "other")
    (tmp_path / "val.txt").unlink()
    assert "val.txt" in training_overlap(split, dataset, sintel)


def test_only_the_training_scenes_of_a_synthetic_run_are_counted(tmp_path: Path) -> None:
    run = write_run(tmp_path, changed(RunConfig(), data={"world": {"scenes": 3}}))
    training, validation = (
        open_dataset("world", None, part, WorldConfig(scenes=5)) for part in ("train", "val")
    )
    assert "3 of the 5" in training_overlap(run, training)
    assert not training_overlap(run, validation)
    other = write_run(tmp_path / "other", changed(RunConfig(), data={"world": {"seed": 1}}))
    assert not training_overlap(other, training)


@pytest.mark.extended
def test_evaluate_counts_the_trained_pairs_after_the_data_has_moved(
    sintel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    data = {
        "train": "sintel",
        "root": "sintel",
        "split": "val.txt",
        "validation": (),
        "small_frames": "enlarge",
    }
    loop.train(RunRequest(changed(CONFIG, data=data, optim={"steps": 1}), Path("run")))
    monkeypatch.chdir(sintel)
    moved = shutil.copytree(sintel, tmp_path / "moved")

    def overlap(weights: Any, name: str, root: Path, **options: Any) -> str:
        return semraft.evaluate(weights, name, root=root, num_updates=1, **options).training_overlap

    run = tmp_path / "run"
    assert "4 of the 6 scored pairs," in overlap(run, "sintel-final", sintel)
    assert "4 of the 6 scored pairs," in overlap(semraft.load(run), "sintel", sintel)
    assert f"4 of the 6 scored pairs (going by their names, since the run read them from {sintel}" in overlap(
        run, "sintel", moved
    )
    assert not overlap(run, "sintel", sintel, held_out=str(tmp_path / "val.txt"))


@pytest.mark.extended
def test_evaluate_prints_and_records_the_overlap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The included weights stand in for a renamed copy of raft-kitti."""
    file = weights_file("small")
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    monkeypatch.setitem(public.NAMED, "raft-kitti", replace(public.NAMED["raft-kitti"], sha256=digest))
    synthesize(tmp_path / "kitti", "kitti", train=1, val=1, size=(64, 72), seed=0, progress=False)
    found = semraft.evaluate(
        file, "kitti", root=tmp_path / "kitti", num_updates=1, start="zero", finish="none"
    )
    assert "trained on kitti" in found.training_overlap

    monkeypatch.delattr(correlation, "correlation_kernels")
    command = [
        "evaluate",
        str(file),
        "--dataset",
        "kitti",
        "--root",
        str(tmp_path / "kitti"),
        "--device",
        "cpu",
    ]
    command += ["--num-updates", "1", "--start", "zero", "--finish", "none", "--kernels", "plain"]
    assert main.run([*command, "--json", str(tmp_path / "scores.json")]) == 0
    assert found.training_overlap in capsys.readouterr().out
    assert (
        json.loads((tmp_path / "scores.json").read_text("utf-8"))["training_overlap"]
        == found.training_overlap
    )
