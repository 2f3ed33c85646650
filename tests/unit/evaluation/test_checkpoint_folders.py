"""`evaluate` takes a folder of other code's checkpoints, also from code without RAFT's factor 0.25."""

import csv
import json
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.evaluation import mask_factor
from semraft.evaluation.checkpoint_folders import find_series
from semraft.evaluation.checkpoint_series import CheckpointFile
from semraft.models.layouts import build_empty_model

QUICK = ["--dataset", "shapes", "--size", "64", "64", "--num-updates", "1"]
CURVES = {"base-seed0": [5000, 100000], "v1-seed0": [5000, 100000]}
SEEDS = {"base-seed0": [0], "base-seed42": [0], "v1-seed0": [0], "v1-seed42": [0]}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def without_trial(monkeypatch):
    monkeypatch.setattr(mask_factor, "measure_ratio", lambda model: 1.0)


def save(name, shift=0.0, mask_times=1.0):
    """Save a network whose coarse flow has an offset, and whose mask is scaled."""
    torch.manual_seed(0)
    model = build_empty_model("tiny").requires_grad_(False)
    [*model.update_block.flow_head.parameters()][-1].add_(shift)
    for parameter in model.mask_head.layers[-1].parameters():
        parameter.mul_(mask_times)
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    torch.save({"semraft": 1, "arch": "tiny", "model": model.state_dict()}, name)
    return name


def series_of(names, pattern=""):
    files = [CheckpointFile(name=name, file=Path("old", name), arch="large", step=None) for name in names]
    return {named.name: list(by_step) for named, by_step, _ in find_series(files, pattern)}


@pytest.mark.parametrize(
    "pattern",
    [
        "{}-seed0/{}_raft-viper.pth",
        "{}/seed0/checkpoints/{}_raft-viper.pth",
        "{1}_{0}_seed0.pth",
        "{}_seed0_step{}.pth.tar",
        "{0}-seed0/epoch={1:.1}-step={1}.ckpt",
        "{}-seed0/checkpoint-{}/model.safetensors",
    ],
)
def test_the_names_give_the_runs_and_their_steps(pattern):
    names = [pattern.format(variant, step) for variant in ("v1", "base") for step in ("100000", "5000")]
    assert series_of(names) == CURVES


@pytest.mark.parametrize("pattern", ["{}-seed{}.pth", "{}_s{}.pt"])
def test_seeds_are_not_taken_for_steps(pattern):
    assert series_of(pattern.format(variant, seed) for variant in ("v1", "base") for seed in (0, 42)) == SEEDS


@pytest.mark.parametrize(("stem", "rest"), [("{variant}_{seed}", ".pth"), ("{variant}/{seed}", "/raft.pth")])
def test_a_bare_number_is_a_seed_only_by_a_pattern(stem, rest):
    names = [stem.format(variant=variant, seed=seed) + rest for variant in ("v1", "base") for seed in (0, 42)]
    assert (series_of(names), series_of(names, stem)) == ({}, SEEDS)


def test_the_number_of_iterations_is_no_step():
    assert series_of(["base_iters_12.pth", "base_iters_32.pth"]) == {}


def test_a_file_without_a_step_belongs_to_no_series():
    assert series_of(["5000_raft.pth", "10000_raft.pth", "raft.pth"]) == {"raft": [5000, 10000]}
    assert series_of(["base.pth", "v1.pth"]) == {}


def test_the_chosen_checkpoints_of_seeds_are_compared_at_any_steps():
    steps = {"base-seed0": 50000, "base-seed42": 50000, "v1-seed0": 55000, "v1-seed42": 45000}
    assert series_of(f"{name}/{step}_raft.pth" for name, step in steps.items()) == SEEDS


@pytest.mark.extended
@pytest.mark.usefixtures("without_trial")
def test_a_folder_gives_a_curve_in_the_order_of_its_steps(capsys):
    files = [save(f"old/{step}_raft-viper.pth", step / 1e5) for step in (100000, 5000, 50000)]
    Path("old/55000_raft-viper.pth").write_bytes(Path(files[0]).read_bytes()[:999])
    save("old/raft-viper.pth")
    assert run(["evaluate", "old", *QUICK, "--pairs", "1", "--out", "curve.csv"]) == 0
    assert "55000_raft-viper.pth" in capsys.readouterr().err
    rows = list(csv.DictReader(Path("curve.csv").read_text("utf-8").splitlines()))
    assert [row["step"] for row in rows] == ["5000", "50000", "100000", ""]
    assert {row["variant"] for row in rows} == {"raft-viper"}
    alone = semraft.evaluate(files[2], "shapes", size=(64, 64), num_updates=1, pairs=1)
    assert float(rows[1]["EPE (px)"]) == pytest.approx(alone.metrics["epe"], abs=1e-3)
    assert run(["evaluate", "old", *QUICK, "--pairs", "1", "--out", "curve.svg"]) == 0
    assert "training step" in Path("curve.svg").read_text("utf-8")
    capsys.readouterr()
    assert run(["evaluate", *files, *QUICK, "--pairs", "1"]) == 0
    printed = capsys.readouterr().out
    assert printed.index("/5000_") < printed.index("/50000_") < printed.index("/100000_")


@pytest.mark.slow
@pytest.mark.usefixtures("without_trial")
def test_three_seeds_get_a_paired_test(capsys):
    for seed in range(3):
        save(f"old/base-seed{seed}.pth", 4 + seed / 10)
        save(f"old/v1-seed{seed}.pth", 2 + seed / 9)
    assert run(["evaluate", "old", *QUICK, "--pairs", "10", "--json", "scores.json"]) == 0
    assert "step 0" not in capsys.readouterr().out
    scores = json.loads(Path("scores.json").read_text("utf-8"))
    epe = {Path(name).stem: entry["metrics"]["epe"] for name, entry in scores["evaluations"].items()}
    (test,) = (entry for entry in scores["comparisons"] if entry["metric"] == "epe")
    assert test["by_seed"] == pytest.approx({n: epe[f"v1-seed{n}"] - epe[f"base-seed{n}"] for n in "012"})
    assert (test["variant"], test["state"], test["scenes"]["count"]) == ("v1", "better", 10)


@pytest.mark.extended
@pytest.mark.usefixtures("without_trial")
def test_the_option_restores_only_the_named_checkpoints(capsys):
    save("v1-study/checkpoints/base.pth", 1, mask_times=40)
    v1 = save("v1-study/checkpoints/v1.pth", 1, mask_times=10)
    Path("v1-study/config.json").write_text('{"lr": 0.0001}', "utf-8")

    def score(**options):
        results = semraft.evaluate("v1-study", "shapes", size=(64, 64), num_updates=1, pairs=1, **options)
        return [result.metrics["epe"] for result in results.values()]

    base, wrong = score()
    assert wrong != base
    assert score(unscaled_mask="v1*") == score(unscaled_mask=[v1]) == [base, base]
    assert score(unscaled_mask=True)[0] != base
    assert run(["convert", v1, "v1-study/checkpoints/x.pth", "--unscaled-mask"]) == 0
    assert score()[2] == base
    assert run(["evaluate", "v1-study", *QUICK, "--unscaled-mask", "v2*"]) == 2
    assert "v2*" in capsys.readouterr().err


def test_a_network_without_a_mask_has_no_factor():
    with pytest.raises(ValueError, match="unscaled_mask"):
        semraft.load("small", unscaled_mask=True)


@pytest.mark.extended
@pytest.mark.parametrize(("logit_times", "has_notice"), [(4, False), (0.25, True)])
def test_a_mask_that_is_too_flat_gets_a_notice(monkeypatch, logit_times, has_notice):
    def capture(model, pair):
        """Return the true coarse flow with a multiple of the logits of bilinear weights."""
        cells = torch.nn.functional.avg_pool2d(torch.tensor(pair.flow).movedim(-1, 0)[None], 8)
        weights = (1 - ((torch.arange(8) - 3.5) / 8 - torch.arange(-1, 2)[:, None]).abs()).clamp(min=0.03)
        logits = torch.einsum("ay,bx->abyx", weights, weights).log().reshape(1, 576, 1, 1)
        return cells, logit_times * logits.expand(-1, -1, *cells.shape[2:])

    monkeypatch.setattr(mask_factor, "capture_upsampling", capture)
    result = semraft.evaluate(save("old.pth"), "shapes", size=(64, 64), num_updates=1, pairs=1)
    assert ("factor 0.25" in result.mask_factor) == has_notice
