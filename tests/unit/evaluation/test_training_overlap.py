"""Scores on data that the weights were trained on are flagged."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path

import pytest

import semraft
from semraft.cli import main
from semraft.config import RunConfig, WorldConfig, changed, to_json
from semraft.data import open_dataset
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation.training_overlap import training_overlap
from semraft.models import correlation
from semraft.sample import FlowDataset
from semraft.shipped import public, weights_file
from semraft.training.open_session import _weights_warnings


def named(name: str, split: str) -> FlowDataset:
    return replace(open_dataset("world", None, "val", WorldConfig()), name=name, split=split)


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


def write_run(run: Path, config: RunConfig) -> str:
    (run / "checkpoints").mkdir(parents=True)
    (run / "config.json").write_text(to_json(config))
    (run / "checkpoints" / "last.pt").touch()
    return str(run / "checkpoints" / "last.pt")


def test_a_run_inherits_the_training_data_of_its_start(tmp_path: Path) -> None:
    first = write_run(tmp_path / "first", changed(RunConfig(), model={"weights": "raft-large"}))
    config = changed(RunConfig(), model={"weights": first})
    second, kitti = write_run(tmp_path / "second", config), named("kitti", "val")
    assert "raft-large" in training_overlap(second, kitti)
    assert "raft-large" in training_overlap(str(tmp_path / "second"), kitti)
    (warning,) = _weights_warnings(
        config, {"kitti": (kitti, (0,)), "viper-val": (named("viper", "val"), (0,))}
    )
    assert warning.startswith("kitti: ")


def test_a_run_is_flagged_on_its_own_training_pairs(tmp_path: Path) -> None:
    config = changed(RunConfig(), data={"train": "kitti", "root": str(tmp_path / "data")})
    whole = write_run(tmp_path / "whole", config)
    held_out = write_run(tmp_path / "held-out", changed(config, data={"split": "0.2"}))
    kitti = named("kitti", "val")
    assert training_overlap(whole, kitti, tmp_path / "data")
    assert not training_overlap(whole, kitti, tmp_path / "other")
    assert not training_overlap(held_out, kitti, tmp_path / "data")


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
    assert json.loads((tmp_path / "scores.json").read_text())["training_overlap"] == found.training_overlap
