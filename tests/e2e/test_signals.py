"""A run and a study lose nothing at a hangup or a scheduler's warning, and outlive their terminal."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest
import torch

from tests.cluster.hosts import wait_for
from tests.e2e.commands import semraft, weights
from tests.e2e.study_file import mine
from tests.patience import PATIENCE_S
from tests.slurm.scripts import saved_step
from tests.systems import PAUSE, handling, needs_linux

pytestmark = needs_linux("the hangup of a terminal")

OPTIONS = (
    "--optim.steps 8 --optim.batch 1 --data.workers 1 --data.world.size 64 72 --data.world.scenes 8 "
    "--data.crop 64 64 --data.validation-pairs 1 --validation-updates 1 --num-updates 1 --validate-every 7 "
    "--checkpoint-every 1000 --device cpu --precision float32"
)


@contextmanager
def paused(command, run, step, output, hangup=signal.SIG_DFL):
    """Start a command in a session of its own, and wait until its run pauses after a step."""
    path = os.pathsep.join(filter(None, (str(PAUSE), os.environ.get("PYTHONPATH"))))
    variables = {"PYTHONPATH": path, "PAUSE_AT": str(step), "OMP_NUM_THREADS": "1"}
    with handling(signal.SIGHUP, hangup):
        process = subprocess.Popen(
            [sys.executable, "-m", "semraft", *map(str, command)],
            env=os.environ | variables,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        wait_for(lambda: (run / f"paused-{step}").exists() or process.poll() is not None)
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["train", "study"])
def test_no_step_is_lost_to_a_signal_or_a_terminal(kind, tmp_path):
    run = tmp_path / "run"
    start = ["train", "world-base", *OPTIONS.split(), "--out", run]
    resume = ["train", "--resume", run]
    if kind == "study":
        study = mine(tmp_path, steps=8, seeds=1)
        start = resume = ["study", "run", study, "--only", "base", *OPTIONS.split(), "--out", tmp_path]
        run = tmp_path / "runs" / "base-seed0"

    terminal, device = os.openpty()
    with paused(start, run, 1, device) as process:
        os.close(device)
        os.close(terminal)
        for _ in range(2):  # The terminal and the shell each send one.
            os.killpg(process.pid, signal.SIGHUP)
        assert (process.wait(PATIENCE_S), saved_step(run)) == (1, 2)

    with open(tmp_path / "log", "wb") as log, paused(resume, run, 3, log) as process:
        os.killpg(process.pid, signal.SIGUSR1)
        assert (process.wait(PATIENCE_S), saved_step(run)) == (1, 4)
    printed = (tmp_path / "log").read_bytes().decode()
    assert printed.replace("\n", "").isprintable()
    assert "stopped" in printed.splitlines()[-1]
    assert kind != "study" or "resumes it, and `semraft report" in printed

    with paused(resume, run, 5, subprocess.PIPE, hangup=signal.SIG_IGN) as process:  # As under nohup.
        process.stdout.close()
        process.stderr.close()
        os.killpg(process.pid, signal.SIGHUP)
        (run / "continue").touch()
        assert process.wait(PATIENCE_S) == 0

    semraft("train", "--from", str(run), "--out", str(tmp_path / "undisturbed"))
    torch.testing.assert_close(weights(run), weights(tmp_path / "undisturbed"), rtol=0, atol=0)
