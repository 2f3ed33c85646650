"""Run short training commands on one or two processes, and read their results."""

import io
import json
import os
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import torch

from semraft.cli import main
from semraft.config import load_config
from semraft.models.weights import build_model
from tests.patience import PATIENCE_S

SMALL = [
    *("--data.world.size", "64", "96", "--data.world.scenes", "12", "--data.crop", "64", "64"),
    *("--data.validation-pairs", "3", "--validation-updates", "2"),
    *("--num-updates", "2", "--optim.batch", "2"),
    *("--log-every", "2", "--validate-every", "4", "--checkpoint-every", "1", "--saved-pairs", "2"),
    *("--device", "cpu", "--precision", "float32"),
]
ONE_THREAD = {**os.environ, "OMP_NUM_THREADS": "1"}
"""Tiny networks are slower on two threads, and much slower on a busy machine."""
DESCENT = ("--optim.epsilon", "1", "--optim.learning-rate", "0.1")
"""Turns AdamW into gradient descent with momentum, so that updates are proportional to gradients. With the
default epsilon, even a gradient that is only rounding noise would cause a full step."""
AS_ONE = 0.02
"""The relative tolerance for gradients of the same batch. Half a batch may use another convolution algorithm,
and a ReLU that flips by rounding changes the gradient by about 1e-3. A halved gradient differs by 0.5."""


def semraft(*arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a command in this process, because a new process needs four seconds to import torch."""
    printed, told = io.StringIO(), io.StringIO()
    with redirect_stdout(printed), redirect_stderr(told):
        try:
            code = main.run(arguments)
        except SystemExit as ended:  # The option parser raises SystemExit.
            code = int(ended.code or 0)
    if check:
        assert code == 0, told.getvalue()
    return subprocess.CompletedProcess(arguments, code, printed.getvalue(), told.getvalue())


def on_two_processes(*arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    launcher = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2"]
    return called([*launcher, "-m", "semraft", *arguments], check)


def called(
    command: list[str], check: bool, environment: dict[str, str] = ONE_THREAD
) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE_S)
    if check:
        assert done.returncode == 0, done.stderr
    return done


def weights(run: Path) -> dict[str, torch.Tensor]:
    checkpoint = torch.load(run / "checkpoints" / "last.pt", weights_only=True)
    return checkpoint["model"]


def lines(run: Path, name: str = "metrics.jsonl") -> list[dict[str, float]]:
    return [json.loads(line) for line in (run / name).read_text("utf-8").splitlines()]


def apart(one: Path, other: Path, part: str = "") -> float:
    """Return the distance between two runs' weights, relative to how far training moved them."""
    config = load_config(one / "config.json")
    start = build_model(config.model, config.seed).state_dict()
    expected, found = weights(one), weights(other)
    names = [name for name in expected if name.startswith(part)]
    distance, moved = (
        sum(float((expected[name] - state[name]).square().sum()) for name in names)
        for state in (found, start)
    )
    assert moved > 0
    return (distance / moved) ** 0.5
