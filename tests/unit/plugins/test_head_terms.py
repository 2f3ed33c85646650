"""A plugin's term trains a head on a frozen flow, and only its fields decide how."""

from dataclasses import replace

import numpy as np
import pytest
import torch

import semraft
from semraft.config import changed
from semraft.data.files.pictures import write_image
from semraft.losses.terms import TERMS
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.training import head_training
from tests.helpers import collate, make_sample
from tests.manual import ROOT
from tests.small_runs import TINY, run, write_stills
from tests.unit.plugins.made import plugin_of
from tests.unit.training.head_configs import ALONE, with_only

FOCAL = ROOT / "examples" / "focal_loss.py"
BOTH = ("segmentation1", "segmentation2")


def flicker(inputs):
    return (inputs.prediction.segmentation1 - inputs.prediction.segmentation2).abs().mean()


def detached(inputs):
    return flicker(inputs).detach()


@pytest.fixture(autouse=True)
def terms():
    made = {
        "flicker": semraft.Term(values=flicker, heads=BOTH, acts_on="heads"),
        "teacher": semraft.Term(values=flicker, heads=BOTH, acts_on="heads", supervises=True),
        "both": semraft.Term(values=flicker, heads=BOTH, needs=("labels1",)),
        "detached": semraft.Term(values=detached, heads=BOTH, needs=("labels1",)),
        "renamed": replace(TERMS["segmentation"], scalar=""),
    }
    with use_plugins([FOCAL, plugin_of(TERMS=made)]):
        yield


def stills(*roles_of_pairs):
    pairs = tuple(
        semraft.Pair(id="", scene="", files=dict.fromkeys(roles, FOCAL)) for roles in roles_of_pairs
    )
    return semraft.FlowDataset(name="mine", split="train", pairs=pairs, read=print, stills=True)


@pytest.mark.extended
def test_the_example_trains_a_decoder_on_still_images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_stills()
    for path in tmp_path.glob("stills/val/*.png"):  # A copy of a training image would not be validated on.
        write_image(path, 255 - semraft.read_image(path))
    run("data describe stills --stills")
    options = "--loss.terms focal:1 --optim.steps 2 --optim.batch 2 --optim.micro-batch 1"
    run(f"train files-segmentation --data.root stills --model.weights small {TINY} {options} --output run")
    model = semraft.load("run/checkpoints/last.pt")
    assert model.untrained_heads == ()
    assert not torch.equal(model.decoder.detail[1].bias, torch.zeros_like(model.decoder.detail[1].bias))
    for name, value in semraft.load().state_dict().items():
        assert torch.equal(model.state_dict()[name], value), name


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("focal", {"supervises", "only labeled"}),
        ("renamed", {"supervises", "only labeled"}),
        ("both", {"supervises", "only labeled", "frame 2", "flow"}),
        ("flicker", {"frame 2"}),
        ("teacher", {"supervises", "frame 2"}),
    ],
)
def test_the_fields_decide_what_a_term_gets(name, expected):
    config = with_only(ALONE, f"{name}:1")
    batch = replace(collate([make_sample(np.random.default_rng(0))]), labels2=None)
    (dataset,) = head_training.adapt_to_heads(config, [stills(["image1"], ["image1", "labels1"])])
    decisions = {
        "supervises": head_training.supervised_heads(config) == {"segmentation"},
        "only labeled": len(dataset) == 1,
        "frame 2": head_training.needs_frame2(config, batch),
        "flow": head_training.needs_flow(config),
    }
    assert {decision for decision, is_taken in decisions.items() if is_taken} == expected


def test_a_consistency_term_needs_motion_and_a_trained_decoder():
    config = with_only(ALONE, "focal:1", "flicker:1")
    with pytest.raises(ValueError, match="'flicker' needs motion"):
        head_training.check_head_training(config, [stills(["image1"])])
    (warning,) = head_training.head_warnings(config, build_model(config.model, 0))
    assert "ramp" in warning


@pytest.mark.extended
def test_a_term_without_a_gradient_is_reported_before_the_run_is_written(tmp_path):
    with pytest.raises(ValueError, match="no loss term has a gradient"):
        semraft.train(changed(with_only(ALONE, "detached:1"), optim={"steps": 1}), tmp_path / "run")
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize("output", BOTH)
def test_a_term_on_either_frame_trains_the_decoder(output):
    model = semraft.raft_tiny().add_heads(["segmentation"], 0)
    model.train_heads({output})
    assert model.decoder.classify.bias.requires_grad
