"""The script examples/train_v1.py trains like the recipe `viper-v1`."""

import re
import runpy
import sys
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
from torch.nn.utils import parameters_to_vector

import semraft
from semraft.cli.main import run
from semraft.config import changed
from semraft.config.recipes import RECIPES
from semraft.losses.objective import objective
from semraft.training import loop
from semraft.training.request import RunRequest
from semraft.training.step import training_step
from tests.helpers import collate, make_sample
from tests.unit.evaluation.checkpoints import steps_of

PATH = str(Path(__file__).parents[2] / "examples" / "train_v1.py")
SCRIPT = SimpleNamespace(**runpy.run_path(PATH))
RECIPE = RECIPES["viper-v1"].config


@pytest.fixture(scope="module")
def toy(tmp_path_factory):
    root = tmp_path_factory.mktemp("toy")
    for layout, pairs in (("viper", 3), ("kitti", 1)):
        options = f"--layout {layout} --train {pairs} --val 0 --size 64 96".split()
        assert run(["data", "synthesize", str(root / layout), *options]) == 0
    return root


def arguments(toy, out, *others):
    return list(map(str, (toy / "viper", toy / "kitti", "--out", out, "--device", "cpu", *others)))


def read_weights(path):
    return parameters_to_vector(value.contiguous() for value in semraft.load(path).parameters()).detach()


def test_the_defaults_are_those_of_the_recipe():
    args = SCRIPT.parse_args(["viper", "kitti", "--out", "v1.pth"])
    assert args.steps == RECIPE.optim.steps
    assert args.batch_size == RECIPE.optim.batch
    assert semraft.Augment(args.crop) == semraft.Augment(RECIPE.data.crop, RECIPE.data.augment)


def test_v1_has_the_strength_of_the_recipe(rng, generator):
    batch = collate([make_sample(rng), make_sample(rng)])
    labels1, labels2 = torch.tensor([0, 10, 255])[
        torch.randint(3, (2, *batch.valid.shape), generator=generator)
    ]
    batch = replace(batch, labels1=labels1, labels2=labels2)
    batch.flow[:, :, :5] = 500
    flows = list(torch.randn((3, *batch.flow.shape), generator=generator))
    expected = objective(semraft.Prediction(flows=flows), batch, RECIPE.loss, with_flow_loss=False).total
    torch.testing.assert_close(SCRIPT.V1_WEIGHT * SCRIPT.v1_loss(flows, batch), expected, rtol=1e-5, atol=0)


@pytest.mark.slow
def test_the_same_batches_give_the_weights_of_the_recipe(toy, tmp_path):
    """Only RAFT large has batch norm. The relative error is 0.002, but 0.1 without the clipping."""
    initial = tmp_path / "initial.pth"
    torch.manual_seed(0)
    torch.save(semraft.raft_large().state_dict(), initial)
    config = changed(
        RECIPE,
        data={"root": str(toy / "viper"), "crop": (64, 64), "validation": (), "workers": 0},
        model={"weights": str(initial)},
        optim={"steps": 3, "batch": 1},
        precision="float32",
        device="cpu",
    )
    batches = []

    def recording_step(state, batch, *others):
        batches.append(deepcopy(batch))
        return training_step(state, batch, *others)

    expected = read_weights(loop.train(RunRequest(config, tmp_path / "run", step=recording_step)))
    out = tmp_path / "script.pth"
    SCRIPT.train(SCRIPT.parse_args(arguments(toy, out, "--weights", initial, "--steps", 3)), batches)
    change = (expected - read_weights(initial)).norm()
    assert (read_weights(out) - expected).norm() / change < 0.03


@pytest.mark.extended
def test_the_script_runs_with_and_without_v1(toy, tmp_path, monkeypatch, capsys):
    out = tmp_path / "new" / "weights.pth"
    options = "--weights", "small", "--steps", 1, "--batch-size", 2, "--crop", 64, 64, "--workers", 0
    trained = []
    for switch in ([], ["--no-v1"]):
        monkeypatch.setattr(sys, "argv", [PATH, *arguments(toy, out, *options, *switch)])
        runpy.run_path(PATH, run_name="__main__")
        assert "step 1: KITTI EPE" in capsys.readouterr().out
        trained.append(read_weights(out))
    assert not torch.equal(*trained)


@pytest.mark.parametrize("field", ["labels1", "labels2"])
def test_v1_is_refused_if_one_pair_lacks_labels(field, toy):
    sample = semraft.open_dataset("viper", toy / "viper")[0]
    batch = semraft.collate([sample, replace(sample, **{field: None})])
    with pytest.raises(ValueError, match=r"labels.*--no-v1"):
        SCRIPT.v1_loss([batch.flow], batch)


@pytest.mark.parametrize("name", ["", "v1.safetensors"])
def test_an_unusable_output_is_refused_before_training(name, toy, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "argv", [PATH, *arguments(toy, tmp_path / name, "--workers", 0)])
    monkeypatch.setattr(semraft, "load", None)
    with pytest.raises(SystemExit, match="--out"):
        runpy.run_path(PATH, run_name="__main__")


def test_a_card_that_torch_cannot_use_is_named(toy, tmp_path, monkeypatch):
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: False)
    monkeypatch.setattr("semraft.runtime.unusable_gpu", lambda _: "an RTX 4070 is present")
    args = SCRIPT.parse_args(
        ["", str(toy / "kitti"), "--out", str(tmp_path / "v1.pth"), "--weights", "small"]
    )
    with pytest.warns(semraft.SemraftWarning, match="RTX 4070"):
        SCRIPT.train(args, [])


@pytest.mark.extended
def test_each_validation_is_reported_and_kept(toy, tmp_path, monkeypatch, capsys):
    """The first step overflows, which must not make torch warn about the order of the schedule."""
    model = semraft.load()
    scaler = torch.amp.GradScaler("cpu", init_scale=3e38, backoff_factor=1e-38)
    scores = SimpleNamespace(metrics={"epe": 1, "epe_image_mean": 2, "fl": 3})
    monkeypatch.setattr(semraft, "load", lambda *_, **__: model)
    monkeypatch.setattr(semraft, "evaluate", lambda *_, **__: scores)
    monkeypatch.setattr(torch.amp, "GradScaler", lambda *_, **__: scaler)
    batch = semraft.collate([semraft.open_dataset("viper", toy / "viper")[0]])
    monkeypatch.setitem(SCRIPT.train.__globals__, "enumerate", lambda numbered, start: numbered)
    SCRIPT.train(SCRIPT.parse_args(arguments(toy, tmp_path / "run.pth")), [(5000, batch), (10000, batch)])

    printed = capsys.readouterr().out
    total, flow_loss, v1 = map(float, re.search(r"loss (.+), flow loss (.+), V1 (.+)", printed).groups())
    assert v1 > 0
    assert total == pytest.approx(flow_loss + v1, abs=0.01)
    assert printed.count("EPE 2.00") == 2
    assert model.recompute == "auto"
    files = sorted(map(str, tmp_path.iterdir()))
    assert steps_of(dict.fromkeys(files)) == [[5000, 10000], [None]]
    second, first, last = (torch.load(file).values() for file in files)
    assert all(map(torch.equal, last, second, strict=True))
    assert not all(map(torch.equal, last, first, strict=True))
