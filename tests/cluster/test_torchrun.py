"""One run on two hosts, with the command of docs/clusters.md."""

import re

import pytest
import torch

from semraft.cli import main
from semraft.distributed import STEP_WAIT
from tests.cluster.hosts import wait_for
from tests.e2e.commands import lines, weights
from tests.slurm.scripts import DOCUMENT, RECIPE, saved_step, write_scripts

pytestmark = pytest.mark.slow

STEPS = 6
TINY = (
    f"world-semantic-v1 --optim.steps {STEPS} --optim.batch 6 --optim.learning-rate 1e-4 --data.workers 0 "
    "--data.world.size 64 72 --data.world.scenes 8 --data.crop 64 64 --data.validation-pairs 2 "
    "--num-updates 2 --validation-updates 1 --log-every 1 --checkpoint-every 2 --saved-pairs 0 "
    "--device cpu --precision float32"
)
ROUNDING = 1e-3
"""The relative difference of a loss after six steps in float32. See the table in CONTRIBUTING.md."""


@pytest.fixture(scope="module")
def one_host(network, tmp_path_factory):
    run = tmp_path_factory.mktemp("one-host")
    assert main.run(["train", *TINY.split(), "--output", str(run)]) == 0
    return run


def documented_command(folder, options=""):
    write_scripts(folder, TINY)
    (typed,) = re.findall(r"^```sh\n(export TORCH_.*?)^```$", DOCUMENT.read_text(), re.MULTILINE | re.DOTALL)
    typed = typed.replace("--nproc-per-node 3", "--nproc-per-node 1").replace("FIRST-HOST", "first")
    return typed.replace(RECIPE, f"{TINY} {options}")


def start_until_paused(hosts, command, run):
    """Start the run on both hosts, and wait until it has done step 3. Its last checkpoint is of step 2."""
    started = [host.start(command, PAUSE_AT="3") for host in hosts]
    wait_for((run / "paused-3").exists, *started)
    return started


def assert_same_run(run, expected):
    found, wanted = lines(run), lines(expected)
    assert [(line["step"], line["split"]) for line in found] == [
        (line["step"], line["split"]) for line in wanted
    ]
    for name in ("total_loss", "gradient_norm", "epe"):
        values, others = ([line[name] for line in part if name in line] for part in (found, wanted))
        assert values == pytest.approx(others, rel=ROUNDING)
    one, other = (
        torch.cat([part.flatten() for part in weights(folder).values()]) for folder in (run, expected)
    )
    assert (one - other).norm() < ROUNDING * other.norm()


def own_lines(command):
    return [line for line in command.output.replace("\r", "\n").splitlines() if "semraft train:" in line]


def test_two_hosts_with_micro_batches_train_as_one_host_does(hosts, one_host, tmp_path):
    command = documented_command(tmp_path, "--optim.micro-batch 2")
    for started in [host.start(command) for host in hosts]:
        started.finish()
    assert_same_run(tmp_path / "runs" / "a", one_host)


@pytest.mark.parametrize("lost", [1, 0], ids=["second", "first"])
def test_the_run_finishes_after_a_host_has_lost_its_power(lost, hosts, one_host, tmp_path):
    command, run = documented_command(tmp_path), tmp_path / "runs" / "a"
    started = start_until_paused(hosts, command, run)
    hosts[lost].power_off()
    (run / "continue").touch()
    hosts[lost].boot()
    if lost == 0:  # The first host held the rendezvous, so the command starts again on all hosts.
        assert started[1].wait() != 0
        started[1] = hosts[1].start(command)
    started[lost] = hosts[lost].start(command)
    for each in started:
        each.finish()
    assert_same_run(run, one_host)


def test_a_cut_link_ends_the_run_with_one_line_and_it_resumes(hosts, one_host, tmp_path):
    command, run = documented_command(tmp_path), tmp_path / "runs" / "a"
    started = start_until_paused(hosts, command, run)
    hosts[1].cut_link()
    (run / "continue").touch()
    # The timeouts of gloo are longer than this wait.
    wait_for(lambda: all(map(own_lines, started)), *started, patience_s=STEP_WAIT.total_seconds() / 2)
    for each in started:
        (line,) = own_lines(each)
        assert "network" in line
        assert "semraft train --resume runs/a" in line
    assert saved_step(run) == 3
    wait_for(lambda: "timed out" in started[1].output, started[1])  # torchrun gives up its rendezvous.
    hosts[1].plug_in()
    assert all(each.wait() != 0 for each in started)
    for each in [host.start(command) for host in hosts]:
        each.finish()
    assert_same_run(run, one_host)
