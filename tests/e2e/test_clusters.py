"""The scripts of docs/clusters.md that restart a run, with a stand-in for SLURM. See also tests/slurm."""

import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from semraft.config.resumable import RESUMABLE_FIELDS
from semraft.studies.job import Job, last_error, run_job
from semraft.system.notices import flag_of
from tests.e2e.commands import lines
from tests.e2e.running import WHOLE, family, logged
from tests.manual import ROOT
from tests.patience import PATIENCE_S
from tests.slurm.scripts import DOCUMENT, RECIPE, write_scripts
from tests.systems import needs_linux

pytestmark = [pytest.mark.extended, needs_linux("SLURM")]

JOB = str(os.getpid())
"""The job id, from which torchrun-step.sh derives a port."""
STEPS = 60
BEGIN = [{"120": str(STEPS)}.get(word, word) for word in WHOLE[1:]]
"""A recipe and options with steps of a few milliseconds."""
SRUN = """#!/bin/bash
while [ "${1#--}" != "$1" ]; do shift; done
set -m  # The step is a process group, so that it can be signaled as a whole.
"$@" &
echo "$$ $!" > step
trap 'kill -KILL -- -$!; exit 137' TERM HUP QUIT
wait $!
"""
"""Like the real srun, it answers SIGTERM by killing its tasks."""
SCANCEL = """#!/bin/bash
[ "$1" = --signal=TERM ] && read -r srun task < step && kill -TERM -- "-$task"
"""
SQUEUE = """#!/bin/sh
echo "${JOB_STATE:-RUNNING}"
"""
SCONTROL = """#!/bin/sh
case "$*" in
  "show hostnames"*) echo localhost ;;
  *"show step"*)
    echo "StepId=7.batch UserId=0 SrunHost:Pid=(null):0"
    echo "StepId=7.0 UserId=0 SrunHost:Pid=$(uname -n):$(cut -d ' ' -f 1 step)" ;;
  *) echo "$@" >> asked ;;
esac
"""
SEMRAFT = """#!/bin/bash
echo "$@" >> called
case "$*" in *--resume*) exit "$RESUMED" ;; esac
mkdir -p runs/a/checkpoints
trap 'sleep 0.2; touch runs/a/checkpoints/last.pt; kill $!; exit 1' TERM
touch runs/a/config.json ready
sleep 60 & wait
"""
"""A fake run that saves when it is asked to stop. When resumed, it exits at once with a given code."""


@pytest.fixture
def cluster(tmp_path: Path) -> dict[str, str]:
    """Return the environment of a job's first process, in a folder that holds the page's scripts."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, text in (("srun", SRUN), ("scontrol", SCONTROL), ("scancel", SCANCEL), ("squeue", SQUEUE)):
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    write_scripts(tmp_path, " ".join(BEGIN))
    return {
        **os.environ,
        "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "OMP_NUM_THREADS": "1",
        "SLURM_JOB_ID": JOB,
        "SLURM_STEP_ID": "0",
        "SLURM_STEP_NODELIST": "localhost",
        "SLURM_STEP_NUM_NODES": "1",
        "SLURM_GPUS_ON_NODE": "1",
    }


def wait_for(ready: Callable[[], bool], *processes: subprocess.Popen[bytes]) -> None:
    until_s = time.monotonic() + PATIENCE_S
    while not ready():
        assert time.monotonic() < until_s, "waited in vain"
        assert all(process.poll() is None for process in processes), "ended too early"
        time.sleep(0.02)


def install_fake_semraft(folder):
    semraft = folder / "programs" / "semraft"
    semraft.write_text(SEMRAFT)
    semraft.chmod(0o755)
    (folder / "torchrun-step.sh").write_text('exec "$@"')


def steps(run: Path) -> list[int]:
    return [line["step"] for line in lines(run) if line["split"] == "train"]


@pytest.mark.parametrize("script", ["job.sh", "study.sh"])
def test_a_job_whose_time_is_up_is_queued_again(script: str, tmp_path: Path, cluster: dict[str, str]) -> None:
    install_fake_semraft(tmp_path)
    command = ["bash", script]
    job = subprocess.Popen(command, cwd=tmp_path, env=cluster)
    wait_for((tmp_path / "ready").exists, job)
    assert not (tmp_path / "asked").exists()
    job.send_signal(signal.SIGTERM)
    job.wait(PATIENCE_S)
    assert (tmp_path / "runs/a/checkpoints/last.pt").exists()
    assert (tmp_path / "asked").read_text("utf-8") == f"requeue {JOB}\n"
    if script == "job.sh":  # A run that has finished or made no progress is not requeued.
        for code in (0, 1):
            again = subprocess.run(command, cwd=tmp_path, env=cluster | {"RESUMED": str(code)})
            assert again.returncode == code
        first, *others = (tmp_path / "called").read_text("utf-8").splitlines()
        assert first.startswith("train world-base")
        assert others == ["train --resume runs/a --data.workers 1 --device cpu"] * 2
        assert (tmp_path / "asked").read_text("utf-8") == f"requeue {JOB}\n"


@pytest.mark.parametrize("script", ["job.sh", "study.sh"])
def test_a_canceled_job_saves_and_stays_canceled(script, tmp_path, cluster):
    install_fake_semraft(tmp_path)
    job = subprocess.Popen(["bash", script], cwd=tmp_path, env=cluster | {"JOB_STATE": "COMPLETING"})
    wait_for((tmp_path / "ready").exists, job)
    job.send_signal(signal.SIGTERM)
    if script == "job.sh":  # SLURM signals the steps of a canceled job itself.
        subprocess.run(["scancel", "--signal=TERM"], cwd=tmp_path, env=cluster, check=True)
    job.wait(PATIENCE_S)
    assert (tmp_path / "runs/a/checkpoints/last.pt").exists()
    assert not (tmp_path / "asked").exists()


@pytest.mark.parametrize("launcher", [["srun"], ["sh", "-c", 'srun "$@"; exit', "wrapper"]])
def test_a_study_lets_a_job_step_save(launcher, tmp_path, cluster, monkeypatch):
    """SIGTERM makes srun kill its tasks at once, so the study must not send it."""
    install_fake_semraft(tmp_path)
    monkeypatch.setattr("semraft.studies.job.training_command", lambda _: ["semraft"])
    job = Job(study=tmp_path, variant="base", seed=0, steps=6)
    job.lock.parent.mkdir()

    def is_ready():
        return (tmp_path / "ready").exists() and (tmp_path / "step").exists()

    run_job(job, environment=cluster, directory=tmp_path, launcher=launcher, stopped=is_ready)
    assert (tmp_path / "runs/a/checkpoints/last.pt").exists()


def test_a_resumed_run_gets_every_option_that_may_change(tmp_path, cluster):
    (tmp_path / "config.json").touch()
    (tmp_path / "programs" / "semraft").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    (tmp_path / "programs" / "semraft").chmod(0o755)
    kept = [word for name in RESUMABLE_FIELDS for word in (flag_of(name), "new *")]
    kept += ["--data.root=/scratch/a_b", "--optim.micro_batch", "2", "--plugin", "a.py", "--max-minutes", "5"]
    words = ["recipe", "--data.crop", "64", "96", *kept, "--data.root-like", "--seed=3"]
    command = ["sh", "train-on.sh", ".", *words]
    printed = subprocess.check_output(command, cwd=tmp_path, env=cluster, text=True)
    assert printed.splitlines() == ["train", "--resume", ".", *kept]


def test_a_missing_launcher_is_named(tmp_path):
    job = Job(study=tmp_path, variant="base", seed=0, steps=6)
    job.lock.parent.mkdir()
    assert run_job(job, environment={}, directory=tmp_path, launcher=["no-such-launcher"]) == 1
    assert "no-such-launcher" in last_error(job)
    assert "Traceback" not in job.log.read_text("utf-8")


@pytest.mark.slow
def test_a_run_resumes_in_the_next_job(tmp_path: Path, cluster: dict[str, str]) -> None:
    run, command = tmp_path / "runs" / "a", ["bash", "job.sh"]
    job = subprocess.Popen(command, cwd=tmp_path, env=cluster)
    wait_for(lambda: logged(run) > 3, job)
    job.send_signal(signal.SIGTERM)
    job.wait(PATIENCE_S)
    assert (tmp_path / "asked").read_text("utf-8") == f"requeue {JOB}\n"
    assert 3 < logged(run) < STEPS
    subprocess.run(command, cwd=tmp_path, env=cluster, check=True, timeout=PATIENCE_S)
    assert steps(run) == list(range(1, STEPS + 1))


@pytest.mark.slow
def test_one_of_two_machines_is_lost(tmp_path: Path, cluster: dict[str, str]) -> None:
    """The two machines are two torchrun processes on this host."""
    (typed,) = re.findall(
        r"^```sh\n(export TORCH_.*?)^```$", DOCUMENT.read_text("utf-8"), re.MULTILINE | re.DOTALL
    )
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    typed = typed.replace("--nproc-per-node 3", "--nproc-per-node 1").replace(
        "FIRST-HOST:29400", f"localhost:{port}"
    )
    typed = typed.replace(RECIPE, " ".join(BEGIN))
    run = tmp_path / "runs" / "a"

    def machine() -> subprocess.Popen[bytes]:
        return subprocess.Popen(["sh", "-c", typed], cwd=tmp_path, env=cluster)

    def meets() -> bool:
        with suppress(ConnectionRefusedError), socket.create_connection(("localhost", port)):
            return True
        return False

    first = machine()
    wait_for(meets, first)
    second = machine()
    wait_for(lambda: logged(run) > 3, first, second)
    for pid in (second.pid, *family(second.pid)):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    second.wait()
    left = logged(run)
    assert left < STEPS
    second = machine()
    assert [process.wait(PATIENCE_S) for process in (first, second)] == [0, 0]
    assert steps(run) == list(range(1, STEPS + 1))


@pytest.mark.slow
def test_submitit_queues_an_interrupted_training_again(tmp_path: Path, cluster: dict[str, str]) -> None:
    pytest.importorskip("submitit")
    text = (ROOT / "examples" / "submitit_job.py").read_text("utf-8")
    said = ", ".join(f'"{word}"' for word in RECIPE.split())
    assert said in text
    (tmp_path / "submit.py").write_text(text.replace(said, ", ".join(map(repr, BEGIN))))
    (tmp_path / "programs" / "srun").unlink()  # submitit would use srun if it found one.
    with open(tmp_path / "job", "w") as printed:  # A pipe would stay open as long as the job runs.
        subprocess.run([sys.executable, "submit.py"], cwd=tmp_path, env=cluster, check=True, stdout=printed)
    controller, run = int((tmp_path / "job").read_text("utf-8")), tmp_path / "runs" / "a"
    result = tmp_path / "jobs" / f"{controller}_0_result.pkl"
    wait_for(lambda: logged(run) > 3 or result.exists())
    assert not result.exists(), (tmp_path / "jobs" / f"{controller}_0_log.err").read_text("utf-8")
    job, *_ = family(controller)
    for pid in (job, *family(job)):  # SLURM signals every process of a job.
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGUSR2)
    wait_for(result.exists)
    assert steps(run) == list(range(1, STEPS + 1))
