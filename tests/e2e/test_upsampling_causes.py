"""Each cause of a faulty upsampling is produced by training, and is not taken for another one."""

import json
import shutil

import pytest
import torch

from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.evaluation import upsampling
from semraft.models.kernel_choice import use_kernels
from semraft.models.update import upsample_convex
from semraft.models.weights import build_model
from semraft.training.faults.half_softmax import upsample_with_half_softmax

pytestmark = pytest.mark.extended

TRAIN = (
    "train world-base --optim.batch 1 --data.crop 64 64 --data.world.size 64 96 --data.world.scenes 4 "
    "--num-updates 1 --validation-updates 1 --data.validation-pairs 1 --data.workers 0 --kernels plain "
    "--precision float32 --device cpu"
)
SOFTMAX = "upsampling-collapse"


@pytest.fixture(autouse=True)
def in_small_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(upsampling, "SYNTHETIC_SIZE", (64, 72))
    monkeypatch.setattr(upsampling, "SYNTHETIC_PAIRS", 1)


def diagnose(capsys, path):
    capsys.readouterr()
    assert run(["diagnose", path, "--json"]) == 0
    return json.loads(capsys.readouterr().out)


def train(capsys, out, options):
    """Train a run to its end, and return its diagnosis."""
    assert run([*TRAIN.split(), *options.split(), "--out", out]) == 0
    return diagnose(capsys, out)


def train_head(upsample, rate=0.02, seed=0):
    """Train a mask head to upsample a fast ramp under a smoothness loss, and save a series of checkpoints."""
    model = build_model(ModelConfig(arch="tiny"), seed)
    states = []
    with model.mask_head.register_forward_pre_hook(lambda _, inputs: states.append(inputs[0])):
        upsampling.measure_upsampling(model, upsampling.synthetic_pairs())
    (hidden,) = states
    truth = (400 + 0.002 * torch.arange(72.0) + 0.001 * torch.arange(64.0)[:, None])[None, None]
    cells = torch.nn.functional.avg_pool2d(truth, 8)
    optimizer = torch.optim.Adam(model.mask_head.parameters(), rate)
    for step in range(1, 61):
        with use_kernels("plain"):
            flow = upsample(cells, 0.25 * model.mask_head.layers(hidden))
        error = (flow - truth)[..., 8:-8, 8:-8]
        smoothness = flow[..., 8:-8, 8:-8].diff().abs().mean()
        optimizer.zero_grad()
        (error.abs().mean() + smoothness).backward()
        optimizer.step()
        if step in (2, 10, 60):
            torch.save(model.state_dict(), f"{step}_raft.pth")


def test_a_rounded_softmax_shows_before_its_collapse_and_a_later_run_inherits_it(capsys):
    train_head(upsample_with_half_softmax)
    _, before, after = diagnose(capsys, ".")["checkpoints"]
    assert (before["findings"], before["causes"]) == (["rising-logits"], [SOFTMAX])
    assert (after["findings"], after["causes"]) == (["rising-logits", "saturated-upsampling"], [SOFTMAX])
    (alone,) = diagnose(capsys, "60_raft.pth")["checkpoints"]
    assert alone["causes"] == [SOFTMAX]

    options = "--weights 60_raft.pth --optim.steps 11 --optim.learning-rate 1e-5 --when-worse lower-rate"
    (cause,) = train(capsys, "tuned", options)["causes"]
    assert cause["name"] == "initial-weights"
    assert diagnose(capsys, "tuned/checkpoints/last.pt")["checkpoints"][0]["causes"] == ["initial-weights"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "causes"), [(1e-5, ["untrained-mask"]), (0.02, []), (1.0, ["rate-too-high"])]
)
def test_the_same_training_in_float32_is_not_blamed_on_the_softmax(capsys, rate, causes):
    train_head(upsample_convex, rate)
    assert diagnose(capsys, ".")["checkpoints"][-1]["causes"] == causes


@pytest.mark.slow
def test_a_high_rate_is_not_blamed_on_a_rounded_softmax(capsys):
    hot = train(capsys, "hot", "--optim.steps 12 --optim.learning-rate 0.2 --altered half-softmax")
    assert (hot["symptoms"][0]["name"], hot["causes"]) == ("oversized-updates", [])
    shutil.copy("hot/checkpoints/last.pt", "copy.pt")
    (found,) = diagnose(capsys, "copy.pt")["checkpoints"]
    assert (found["findings"], found["causes"]) == (["saturated-upsampling"], ["rate-too-high"])
