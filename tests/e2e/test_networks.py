"""SEA-RAFT and the networks of plugins, through the commands."""

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config.recipes import RECIPES
from semraft.data.files.pictures import write_image
from semraft.evaluation.export.conversion import made_pair
from semraft.plugins.registry import use_plugins
from semraft.studies.built_in.catalog import STUDIES
from tests.e2e.jobs import run_jobs_in_this_process
from tests.e2e.plugin_folder import EXAMPLES, SHORT, assert_same_weights, call
from tests.run_options import run_config

__all__ = ["call"]  # pytest finds imported fixtures by name.
pytestmark = pytest.mark.extended

EXAMPLE = (EXAMPLES / "small_network.py").read_text("utf-8")
TRAIN = f"train world-base {SHORT} --precision float32 --log-every 1 --no-validate-start"
HEADS = "--model.heads segmentation warp-occlusion --loss.terms semantic-v1:1 segmentation:1 occlusion:1"


def weights_of(run):
    return torch.load(f"{run}/checkpoints/last.pt")["model"]


def changed_parts(one, other):
    before, after = weights_of(one), weights_of(other)
    return {name.split(".")[0] for name in after if name not in before or not before[name].equal(after[name])}


def write_frames():
    for name, image in zip(("a.png", "b.png"), made_pair(70, 90), strict=True):
        write_image(Path(name), image)


@pytest.mark.slow
def test_the_example_network_trains_resumes_freezes_and_exports_with_both_heads(call):
    assert EXAMPLE in (EXAMPLES.parent / "docs/extend.md").read_text("utf-8")
    Path("net.py").write_text(EXAMPLE)
    train = f"{TRAIN} {HEADS} --plugin net.py --model.arch small-net --optim.steps 2"
    call(f"{train} --optim.ema 0.9 --out whole")
    call(f"{train} --optim.ema 0.9 --out parts --max-minutes 0", 75)
    call("train --resume parts --plugin net.py")
    assert_same_weights("whole", "parts")
    call(f"{train} --weights whole --model.freeze features --out features")
    assert changed_parts("whole", "features") == {"update_block", "decoder", "occlusion_head"}
    call(f"{train} --weights whole --model.freeze flow --out heads")
    assert changed_parts("whole", "heads") == {"decoder", "occlusion_head"}
    assert "context_encoder" in call(f"{train} --model.freeze context --out context", 2)

    call("export whole net.pt2 --heads --size 64 96 --plugin net.py")
    frames = [torch.from_numpy(image)[None] for image in made_pair(64, 96)]
    flow, classes, _, occlusion = torch.export.load("net.pt2").module()(*frames)
    expected = semraft.load("whole", plugins="net.py")(*(x.permute(0, 3, 1, 2).float() for x in frames), 2)
    torch.testing.assert_close(flow.permute(0, 3, 1, 2), expected.flow, atol=1e-3, rtol=0)
    torch.testing.assert_close(classes.permute(0, 3, 1, 2), expected.segmentation1, atol=1e-3, rtol=0)
    assert (occlusion - expected.occlusion).abs().mean() < 0.01


@pytest.mark.slow
def test_a_plugin_that_returns_a_built_in_network_gets_its_heads(call):
    Path("net.py").write_text("import semraft\nARCHITECTURES = {'mine': semraft.raft_tiny}\n")
    for arch in ("mine", "tiny"):
        call(f"{TRAIN} {HEADS} --plugin net.py --model.arch {arch} --optim.steps 1 --out {arch}")
    assert changed_parts("mine", "tiny") == set()
    assert semraft.load("mine", plugins="net.py").module.heads == ("warp-occlusion", "segmentation")


@pytest.mark.slow
def test_a_plugin_keeps_a_name_that_is_now_built_in(call):
    Path("net.py").write_text(EXAMPLE.replace("small-net", "sea-raft-s"))
    call(f"{TRAIN} --plugin net.py --model.arch sea-raft-s --optim.steps 1 --out run")
    assert "update_block.1.weight" in weights_of("run")
    write_frames()
    assert "--plugin" in call("predict a.png b.png --weights run --out found", 2)
    call("predict a.png b.png --weights run --out found --plugin net.py")


@pytest.mark.slow
def test_a_plain_module_gets_the_occlusion_head_on_its_frozen_flow(call):
    train = f"{TRAIN} --plugin mine.py --model.arch mynet --optim.steps 2"
    call(f"{train} --out flow")
    head = "--model.heads warp-occlusion --loss.terms occlusion:1 --model.freeze flow"
    call(f"{train} --weights flow {head} --out head --max-minutes 0", 75)
    call("train --resume head --plugin mine.py")
    assert changed_parts("flow", "head") == {"semraft_occlusion_head"}
    write_frames()
    call("predict a.png b.png --weights head --plugin mine.py --out found --formats occlusion")
    assert len(list(Path("found").glob("*_occlusion.png"))) == 1


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("scale_factor=8", "scale_factor=4", "(2, 2, 64, 64)"),
        ("block(32, 48, 2)", "block(32, 48, 1)", "(2, C, 8, 8)"),
        ("yield semraft.Refinement", "yield ", "Refinement"),
        ("self.update_block", "self.decoder", "decoder"),
        ("pair.features1", "pair.context", "net.py:39"),
    ],
)
def test_a_mistake_in_a_subclass_gets_one_line(call, old, new, named):
    Path("net.py").write_text(EXAMPLE.replace(old, new))
    line = call(f"{TRAIN} --plugin net.py --model.arch small-net --out run", 2).splitlines()[-1]
    assert "net.py:" in line
    assert named in line


def test_sea_raft_trains_in_micro_batches_and_writes_its_uncertainty(call):
    train = f"{TRAIN} {HEADS} --model.arch sea-raft-s --model.batch-norm freeze --optim.steps 1"
    call(f"{train} --out whole")
    call(f"{train} --out parts --optim.micro-batch 1")
    call(f"{train} --out l1 --loss.flow l1")
    whole, parts, l1 = (
        json.loads(Path(run, "metrics.jsonl").read_text("utf-8").splitlines()[0])
        for run in ("whole", "parts", "l1")
    )
    for name in ("flow_loss", "semantic_loss", "gradient_norm"):
        assert parts[name] == pytest.approx(whole[name], rel=1e-3)
    assert l1["semantic_loss"] == pytest.approx(whole["semantic_loss"])
    assert l1["flow_loss"] > 1.2 * whole["flow_loss"]
    assert [name for name in whole if name.startswith(("flow_loss_iter", "epe_iter"))] == [
        f"{name}_iter_00{iteration}" for name in ("flow_loss", "epe") for iteration in (0, 1)
    ]
    assert ["l1_px" in Path(run, "pulse.jsonl").read_text("utf-8") for run in ("whole", "l1")] == [
        False,
        True,
    ]

    write_frames()
    predict = "predict a.png b.png --out found --formats uncertainty --weights"
    call(f"{predict} whole")
    (file,) = Path("found").glob("*_uncertainty.npy")
    expected = semraft.estimate(semraft.load("whole"), "a.png", "b.png").uncertainty
    np.testing.assert_allclose(np.load(file), expected, rtol=1e-5)
    assert "laplace-mixture" in call(f"{predict} l1", 2)
    assert "--fast" in call(f"{predict} whole --fast", 2)
    assert "sea-raft-s" in call(f"{TRAIN} --loss.flow laplace-mixture --out raft", 2)


@pytest.mark.slow
def test_the_other_commands_work_with_sea_raft(call):
    terms = (
        "semantic-v1:1 label-warp:1,mask=forward-backward zero-forcing:1 transform-consistency:1 matching:1"
    )
    heads = f"--model.heads segmentation occlusion --loss.terms segmentation:1 occlusion:1 {terms}"
    options = "--model.conditioning decoder --precision bfloat16 --health-every 1 --optim.batch 1"
    train = f"{TRAIN} --model.arch sea-raft-s --optim.learning-rate 1e-5"
    call(f"{train} {heads} {options} --optim.steps 1 --out terms")
    call(f"{train} --optim.steps 1 --out run")

    write_frames()
    for finish in ("none", "fused", "rigid"):
        call(
            f"predict a.png b.png --weights run --finish {finish} --formats sheet uncertainty --out {finish}"
        )
        assert np.load(next(Path(finish).glob("*_uncertainty.npy"))).shape == (70, 90)
    call("evaluate run --dataset world --pairs 1 --size 64 96")


@pytest.mark.slow
def test_sea_raft_resumes_exactly_and_is_exported(call, monkeypatch):
    train = f"{TRAIN} --model.arch sea-raft-s --optim.learning-rate 1e-5 --optim.steps 2 --optim.ema 0.5"
    call(f"{train} --out run")
    call(f"{train} --out parts --max-minutes 0", 75)
    call("train --resume parts")
    assert_same_weights("run", "parts")
    monkeypatch.setattr("jaxtyping.config.jaxtyping_disable", True)  # A graph's sizes are not integers.
    assert "uncertainty" in call("export parts net.onnx --heads --num-updates 1")  # It verifies the graph.


@pytest.mark.slow
def test_the_original_study_runs_on_sea_raft(call, monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    monkeypatch.setitem(STUDIES, "viper", replace(STUDIES["viper"], seeds=(0,)))
    torch.save(semraft.sea_raft_s().state_dict(), "start.pt")
    call("data synthesize toy/viper --layout viper --train 2 --val 1 --size 64 96")
    call("data synthesize toy/kitti --layout kitti --train 1 --val 0 --size 64 96")
    options = f"{SHORT} --optim.steps 1 --optim.batch 1 --log-every 1 --precision float32"
    call(f"study run viper --weights start.pt --data.root toy {options} --out study")
    assert "SEA-RAFT S" in Path("study/report.html").read_text("utf-8")
    runs = sorted(Path("study/runs").iterdir())
    assert {"base-seed0", "v1-no-labels-seed0", "v1-seed0"} <= {run.name for run in runs}
    assert {semraft.load(run).flow_loss for run in runs} == {"laplace-mixture"}
    call("diagnose study/runs/v1-seed0")


def protocol(config):
    weights = [term.weight for term in config.loss.terms]
    return config.num_updates, config.validation_updates, config.loss.flow, weights


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--model.weights raft-things", (12, 24, "auto", [1])),
        ("--model.weights sea-raft-things", (4, 4, "laplace-mixture", [0.5])),
        ("--model.arch sea-raft-m --num-updates 12", (12, 12, "laplace-mixture", [0.5])),
        ("--model.arch sea-raft-s --loss.flow l1", (4, 4, "l1", [1])),
        ("--model.arch sea-raft-s --data.truth-frac 0", (4, 4, "l1", [1])),
        ("--model.arch sea-raft-s --loss.terms semantic-v1:1", (4, 4, "laplace-mixture", [1])),
    ],
)
def test_a_recipe_follows_the_network_once_and_keeps_what_the_user_chose(options, expected):
    config = run_config(RECIPES["viper-v1"].config, options.split(), "train", began_at_random=True)
    assert protocol(config) == expected
    if "sea-raft" in options:
        assert protocol(run_config(config, ["--model.weights", "sea-raft-spring"], "train")) == expected


@pytest.mark.parametrize(("name", "iterations"), [("viper", {4}), ("viper-iterations", {6, 12, 18})])
def test_one_option_moves_a_study_to_sea_raft(call, monkeypatch, name, iterations):
    studies = []
    monkeypatch.setattr("semraft.studies.runner.run_study", lambda study, *_: studies.append(study))
    call(f"study run {name} --weights sea-raft-things")
    variants = studies[0].variants.values()
    assert {config.num_updates for config in variants} == iterations
    assert {config.loss.flow for config in variants} == {"laplace-mixture"}


def test_a_plugin_that_predicts_mixtures_keeps_the_strength_of_v1(call):
    Path("net.py").write_text("import semraft\nARCHITECTURES = {'mine': semraft.sea_raft_s}\n")
    with use_plugins(["net.py"]):
        config = run_config(RECIPES["viper-v1"].config, ["--model.arch", "mine"], "train")
    assert protocol(config) == (4, 4, "laplace-mixture", [0.5])
