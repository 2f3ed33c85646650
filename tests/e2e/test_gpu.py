"""Training on a real GPU: the captured step against the eager one, and a resumed run against a whole one."""

import json
import subprocess
import sys

import pytest
import torch

from semraft.config import load_config
from semraft.models.weights import build_model
from tests.accelerators import has_cuda, showing_accelerators
from tests.e2e.commands import lines, weights

pytestmark = [pytest.mark.slow, pytest.mark.gpu, pytest.mark.skipif(not has_cuda(), reason="needs a GPU")]

RUN = (
    "world-base --device cuda --model.arch tiny --data.world.size 96 160 --data.world.scenes 8 "
    "--data.crop 64 128 --data.workers 0 --data.validation-pairs 1 --num-updates 2 --optim.batch 2 "
    "--optim.steps 12 --optim.learning-rate 1e-4 --optim.ema 0.9 --log-every 4 --validate-every 6 "
    "--health-every 5"
)
CASES = {
    "v1": "--loss.terms semantic-v1:0.5,ramp=8,schedule=flow-loss",
    "surgery": "--loss.terms semantic-v1:0.5 --loss.combine project",
    "float16": "--loss.terms semantic-v1:0.5 --precision float16 --altered half-softmax unscaled-mask",
    "labels": "--loss.terms motion-model:0.1 signed-distance:0.1,where=things class-weight:0.1",
    "passes": "--loss.terms transform-consistency:0.2 census:0.1,mask=forward-backward",
    "heads": "--model.heads segmentation --loss.terms segmentation:1,modulation=uncertainty "
    "--optim.head-optimizer muon --optim.micro-batch 1",
}


def train(options, *paths):
    with showing_accelerators():
        command = [sys.executable, "-m", "semraft", "train", *options.split(), *map(str, paths)]
        done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stderr


def initial_weights(run):
    config = load_config(run / "config.json")
    return build_model(config.model, config.seed).state_dict()


@pytest.mark.parametrize("case", CASES)
def test_a_captured_run_follows_the_eager_one(case, tmp_path):
    train(f"{RUN} {CASES[case]} --compile never --out", tmp_path / "eager")
    printed = train(f"{RUN} {CASES[case]} --compile always --out", tmp_path / "fast")
    (plan,) = json.loads((tmp_path / "fast" / "environment.json").read_text("utf-8"))["steps"]
    assert (plan["form"], plan["kernels"]) == ("captured", "triton"), printed
    for found, expected in zip(
        *(lines(tmp_path / run, "pulse.jsonl") for run in ("fast", "eager")), strict=True
    ):
        for name in expected.keys() & {"total_loss", "true_length_px", "rate_ratio", "weight_semantic-v1"}:
            assert found[name] == pytest.approx(expected[name], rel=0.05), (found["step"], name)
    # These are the averages, which a run validates and saves.
    start, fast, eager = (
        torch.cat([tensor.flatten().float() for tensor in tensors.values()])
        for tensors in (
            initial_weights(tmp_path / "eager"),
            *(weights(tmp_path / run) for run in ("fast", "eager")),
        )
    )
    assert (fast - eager).norm() < 0.5 * (eager - start).norm()


@pytest.mark.parametrize("compile_step", ["never", "always"])
def test_a_deterministic_run_resumes_exactly(compile_step, tmp_path):
    options = f"{RUN} {CASES['v1']} --deterministic --compile {compile_step}"
    train(f"{options} --out", tmp_path / "whole")
    train(f"{options} --stop-after 6 --out", tmp_path / "resumed")
    train("--resume", tmp_path / "resumed")
    torch.testing.assert_close(weights(tmp_path / "resumed"), weights(tmp_path / "whole"), rtol=0, atol=0)
    assert lines(tmp_path / "resumed") == lines(tmp_path / "whole")
