"""The script of docs/clusters.md that srun starts on each node, with simulated SLURM variables."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from semraft.config.recipes import RECIPES
from tests.e2e.commands import semraft
from tests.patience import PATIENCE_S
from tests.slurm.scripts import DOCUMENT, RECIPE, scripts
from tests.systems import needs_linux


@pytest.fixture
def script(tmp_path: Path) -> Path:
    """Write the script and a fake `scontrol`, which expands host lists such as `a[1-2]`."""
    path, scontrol = tmp_path / "torchrun-step.sh", tmp_path / "scontrol"
    path.write_text(scripts()["torchrun-step.sh"])
    scontrol.write_text(
        '#!/bin/sh\n[ "$1 $2" = "show hostnames" ] || exit 1\n'
        'echo "$3" | sed -E "s/([a-z]+)\\[([0-9])-([0-9])\\]/\\1\\2 \\1\\3/" | tr " " "\\n"\n'
    )
    scontrol.chmod(0o755)
    return path


def step_of(script: Path, number: int, nodes: str) -> dict[str, str]:
    """Return the environment of one task in a job step on two nodes."""
    return {
        **os.environ,
        "PATH": f"{script.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "OMP_NUM_THREADS": "1",
        "SLURM_JOB_ID": str(os.getpid()),
        "SLURM_STEP_ID": str(number),
        "SLURM_STEP_NODELIST": nodes,
        "SLURM_STEP_NUM_NODES": "2",
        "SLURM_STEP_NUM_TASKS": "2",
        "SLURM_NTASKS": "2",
        "SLURM_GPUS_ON_NODE": "1",
    }


@needs_linux("SLURM")
def test_each_step_of_a_job_meets_at_its_own_first_host_and_port(script: Path) -> None:
    """Two runs of a study share a job of four nodes, so they must not use the same host and port."""
    torchrun = script.parent / "torchrun"
    torchrun.write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    torchrun.chmod(0o755)
    met = []
    for number, nodes in enumerate(("a[1-2]", "b[3-4]")):
        done = subprocess.run(
            ["sh", str(script), "semraft", "train", "--seed", "3 4"],
            env=step_of(script, number, nodes),
            capture_output=True,
            text=True,
            check=True,
        )
        *options, first, second, third, fourth = done.stdout.splitlines()
        assert (first, second, third, fourth) == ("semraft", "train", "--seed", "3 4")
        met.append(options[options.index("--rdzv-endpoint") + 1].split(":"))
    assert [host for host, _ in met] == ["a1", "b3"]
    assert met[0][1] != met[1][1]
    assert all(15000 <= int(port) < 30000 for _, port in met)


@pytest.mark.slow
@needs_linux("SLURM")
def test_two_tasks_of_a_step_train_together(script: Path) -> None:
    joined = (
        "import torch, torch.distributed as d; from semraft import distributed; "
        "p = distributed.join_processes(torch.device('cpu')); x = torch.tensor([p.rank + 1.0]); "
        "d.all_reduce(x); "
        "print(p.count, float(x)); distributed.leave_processes(p)"
    )
    tasks = [
        subprocess.Popen(
            ["sh", str(script), sys.executable, "-c", joined],
            env=step_of(script, 0, "localhost"),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        for _ in range(2)
    ]
    said = [task.communicate(timeout=PATIENCE_S) for task in tasks]
    assert [out for out, _ in said] == ["2 3.0\n"] * 2, said


def test_training_as_a_slurm_task_prints_the_right_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("SLURM_STEP_NUM_TASKS", "4")
    run = tmp_path / "run"
    done = semraft("train", "world-base", "--device", "cpu", "--output", str(run), check=False)
    assert done.returncode == 2
    (line,) = done.stderr.splitlines()
    assert re.match("semraft train: .*4 SLURM tasks", line)
    assert "srun --ntasks-per-node=1 torchrun" in line
    assert not run.exists()


def test_the_examples_start_a_number_of_processes_that_divides_the_batch() -> None:
    text = DOCUMENT.read_text("utf-8")
    by_torchrun = re.findall(r"(?:--nnodes (\d+) )?--nproc-per-node (\d+)", text)
    by_slurm = re.findall(r"--nodes=(\d+) --ntasks-per-node=1 --gpus-per-node=(\d+)", text)
    counts = [int(nodes or 1) * int(gpus) for nodes, gpus in by_torchrun + by_slurm]
    assert len(counts) == 5
    assert all(RECIPES[RECIPE.split()[0]].config.optim.batch % count == 0 for count in counts)
