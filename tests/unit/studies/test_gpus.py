"""One or more commands share a study among their GPUs. pretended_gpus.py replaces the training."""

import os
import random
import shutil
import signal
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import Future
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from semraft.cli import main, stop
from semraft.config import changed
from semraft.runs.times import write_times
from semraft.studies import job as job_module
from semraft.studies import progress, runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import is_done, is_running, training_command
from semraft.studies.job_queue import NO_GPU
from semraft.studies.lock import lock_study
from semraft.studies.study import override
from semraft.system.engine.local import local_engine
from semraft.system.engine.tasks import Slot
from semraft.system.notices import SemraftWarning
from tests.patience import PATIENCE_S
from tests.unit.studies.fake_study import BASE, STUDY, wait_for

TRAIN = (sys.executable, str(Path(__file__).with_name("pretended_gpus.py")))
WITH_LARGE = replace(STUDY, variants={"large": STUDY.variants["other"], "base": BASE}, seeds=(0,))
RUN = ("study", "run", STUDY.name, "--out", ".")

pytestmark = pytest.mark.extended


def pretend(patch):
    patch.setitem(STUDIES, STUDY.name, WITH_LARGE)
    patch.setattr(job_module, "training_command", lambda job: [*TRAIN, str(job.run), *training_command(job)])
    patch.setattr(runner, "report", lambda *_: "")
    patch.setattr(progress, "WATCH_S", 0.2)
    # The checks of the data would import torch.
    patch.setitem(
        sys.modules,
        "semraft.studies.data_checks",
        SimpleNamespace(check_data=lambda *_: {"changes": []}, require_roots=None),
    )


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SLURM_JOB_ID", raising=False)
    pretend(monkeypatch)
    for name in ("tried", "training", "go"):
        Path(name).mkdir()


@pytest.fixture
def run_on(monkeypatch):
    def run(gpus, *options):
        for seed in range(3):
            Path("go", f"base-seed{seed}").touch()
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", gpus)
        return main.run([*RUN, *options])

    return run


def listed(name):
    """Return the run and the GPU of each entry that the training processes have made in a folder."""
    return sorted(tuple(entry.split()[:2]) for entry in os.listdir(name))


@pytest.mark.slow
def test_a_broken_gpu_is_named_and_replaced(run_on, capsys):
    assert run_on("broken,1", "--only", "base", "--seeds", "0", "1", "--jobs", "1") == 0
    assert listed("tried") == [("base-seed0", "1"), ("base-seed0", "broken"), ("base-seed1", "1")]
    assert "GPU broken cannot be used: ECC error" in capsys.readouterr().err


def test_a_study_says_once_that_its_runs_wait_for_data(run_on, capsys, monkeypatch):
    command = job_module.training_command

    def waiting(job):
        job.run.mkdir(parents=True, exist_ok=True)
        write_times(job.run, {"seconds": {}, "notice": "training waits"})
        return command(job)

    monkeypatch.setattr(job_module, "training_command", waiting)
    assert run_on("0", "--only", "base", "--seeds", "0", "1", "--jobs", "1") == 0
    assert capsys.readouterr().err.count(": training waits") == 1


@pytest.mark.slow
def test_a_batch_that_is_too_large_retires_no_gpu(run_on, capsys):
    assert run_on("0,1", "--jobs", "1") == 1
    assert listed("tried") == [("base-seed0", "0"), ("large-seed0", "0"), ("large-seed0", "1")]
    assert "large-seed0 failed: GPU 1 is out of memory" in capsys.readouterr().out


@pytest.mark.parametrize("gpus", ["broken", "broken0,broken1,broken2"])
def test_a_fault_of_all_gpus_is_reported_once(gpus, run_on, capsys):
    assert run_on(gpus, "--seeds", "0", "1", "2") == 1
    assert len(listed("tried")) == len(gpus.split(","))
    output, messages = capsys.readouterr()
    assert (output + messages).count("ECC error") == (output + messages).count("--device cpu") == 1
    assert all(f"GPU {gpu} " in messages for gpu in gpus.split(","))
    assert "base-seed0" in output.splitlines()[-1]


@pytest.mark.parametrize("launcher", [(), ("env",)])
def test_a_fault_is_reported_once_if_the_study_assigns_no_gpus(launcher, tmp_path, monkeypatch, recwarn):
    """nvidia-smi lists no GPU if its driver is broken."""
    if launcher and not shutil.which("env"):
        pytest.skip("the launcher `env` needs POSIX")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "broken")
    jobs = runner.prepare(STUDY, tmp_path)
    failed = runner.run_jobs(jobs, "base", lambda: local_engine(2, [], {}, launcher))
    assert failed == {job.name: NO_GPU for job in jobs}
    assert sum("ECC error" in str(caught.message) for caught in recwarn) == 1


def test_a_named_gpu_is_the_only_one_and_another_command_may_use_the_others(run_on):
    with lock_study(Path(), ["base"], ["4"]):
        assert run_on("4,7", "--only", "base") == 2
        assert run_on("4,7", "--only", "base", "--device", "cuda:1") == 0
    gpu, *command = Path("runs/base-seed0/trained.txt").read_text("utf-8").split()
    assert gpu == "7"
    assert command[-2:] == ["--device", "cuda"]


@pytest.mark.parametrize("option", ["--device=cuda:2", "--device=gpu", "--jobs=0"])
def test_wrong_hardware_is_refused_before_anything_is_written(option, run_on, capsys):
    assert run_on("4,7", option) == 2
    assert option.partition("=")[2] in capsys.readouterr().err
    assert sorted(os.listdir()) == ["go", "training", "tried"]


def test_a_run_gets_the_settings_of_the_command_that_starts_it():
    job, *_ = runner.prepare(override(STUDY, lambda config: changed(config, data={"root": "here"})), Path())
    runner.prepare(override(STUDY, lambda config: changed(config, data={"root": "there"})), Path())
    assert training_command(job)[-2:] == ["--data.root", "here"]


def test_on_a_cluster_a_run_with_a_failed_device_is_repeated_after_each_finished_run(tmp_path):
    gpus = iter(["broken", "0", "0"])

    def submit(task):  # Like Ray, it chooses the GPU without telling the slot.
        future = Future()
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("CUDA_VISIBLE_DEVICES", next(gpus))
            future.set_result(task.execute(Slot(environment={}, directory=tmp_path)))
        return future

    jobs = runner.prepare(replace(STUDY, seeds=(0,)), tmp_path)
    for job in jobs:
        Path("go", job.name).touch()
    with pytest.warns(SemraftWarning, match="ECC error"):
        assert runner.run_jobs(jobs, "base", lambda: nullcontext(submit)) == {}
    assert all(map(is_done, jobs))


def run_command():
    """Run the study as `semraft` does. The process gets SIGTERM when a file is named after its GPUs."""

    def relay():
        wait_for(Path(os.environ["CUDA_VISIBLE_DEVICES"]).exists)
        signal.raise_signal(signal.SIGTERM)

    pretend(pytest.MonkeyPatch())
    signal.signal(signal.SIGTERM, stop)
    threading.Thread(target=relay, daemon=True).start()
    os._exit(main.run([*RUN, *sys.argv[1:]]))


class Commands:
    """The running commands of one study, each of which has GPUs of its own."""

    def __init__(self, rng, options):
        self.rng = rng
        self.options = options
        self.started = {}
        self.working_gpus = {}

    def start(self):
        kinds = ["good", *self.rng.choices(["good", "broken", "full"], k=self.rng.randint(0, 2))]
        gpus = [f"{kind}{len(self.started)}.{number}" for number, kind in enumerate(kinds)]
        self.rng.shuffle(gpus)
        code = f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import run_command; run_command()"
        environment = os.environ | {"CUDA_VISIBLE_DEVICES": ",".join(gpus), "SLURM_JOB_ID": "0"}
        command = [sys.executable, "-c", code, *self.options]
        process = subprocess.Popen(command, env=environment)
        self.started[process] = ",".join(gpus)
        self.working_gpus[process] = {gpu for gpu in gpus if gpu.startswith("good")}

    def stop_one(self):
        process = self.rng.choice(list(self.working_gpus))
        del self.working_gpus[process]
        if self.rng.random() < 0.5:
            process.kill()
        Path(self.started[process]).touch()
        process.wait(PATIENCE_S)

    def are_busy(self, unfinished):
        """Return whether every working GPU trains a run, as far as there are runs."""
        assert all(process.poll() is None for process in self.working_gpus)
        training = listed("training")
        working = set().union(*self.working_gpus.values())
        runs = {run for run, _ in training}
        gpus = {gpu for _, gpu in training}
        assert len(runs) == len(gpus) == len(training)
        return gpus <= working and runs <= unfinished and len(runs) == min(len(working), len(unfinished))


def processes_in(folder):
    return [p for p in psutil.process_iter(["cmdline"]) if str(folder) in " ".join(p.info["cmdline"] or ())]


@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in (0, *range(2, 12)))])
def test_commands_that_start_and_stop_at_random_keep_their_gpus_busy_and_train_each_run_once(seed, tmp_path):
    rng = random.Random(seed)
    seeds = tuple(range(5))
    has_large = seed % 4 == 0
    commands = Commands(rng, ["--only", "*" if has_large else "base", "--seeds", *map(str, seeds)])
    jobs = runner.jobs_of(replace(WITH_LARGE, seeds=seeds), tmp_path)
    unfinished = {job.name for job in jobs if job.variant == "base"}
    try:
        for _ in range(1 + seed % 3):
            commands.start()
        while unfinished:
            wait_for(lambda: commands.are_busy(unfinished))
            run, _ = rng.choice(listed("training"))
            Path("go", run).touch()
            wait_for(Path("runs", run, "trained.txt").exists)
            unfinished.remove(run)
            if unfinished and rng.random() < 0.5:
                threading.Event().wait(rng.random() / 2)  # Runs are ending and starting meanwhile.
                commands.stop_one()
                if not commands.working_gpus or rng.random() < 0.5:
                    commands.start()
        assert {process.wait(PATIENCE_S) for process in commands.working_gpus} == {int(has_large)}
    finally:
        for process in commands.started:
            process.kill()
            process.wait()
    wait_for(lambda: not processes_in(tmp_path / "runs"))
    assert not any(map(is_running, jobs))
    trained = [path.read_text("utf-8").splitlines() for path in tmp_path.glob("runs/*/trained.txt")]
    assert list(map(len, trained)) == [1] * len(seeds)
    assert max(Counter(listed("tried")).values()) == 1
    assert (
        max(Counter(gpu for _, gpu in listed("tried") if gpu.startswith("broken")).values(), default=0) <= 1
    )
