"""Studies and videos on a Ray cluster on loopback, without usage reporting and cloud detection."""

import json
import signal
import subprocess
import time

import pytest

import semraft
from semraft.config import RunConfig
from semraft.studies import Study, runner
from semraft.studies.status import states
from semraft.system.engine.ray_cluster import available_cores, count_gpus
from tests.e2e.commands import lines
from tests.e2e.ray_cluster import cluster
from tests.e2e.study_file import mine, study_command
from tests.patience import PATIENCE_S
from tests.slurm.scripts import saved_step
from tests.systems import needs_linux
from tests.unit.inference.jobs.jobs import make_mortal, results_in, videos

__all__ = ["cluster", "videos"]  # pytest finds imported fixtures by name.

pytestmark = [needs_linux("Ray"), pytest.mark.filterwarnings("ignore")]  # Ray leaves files open.


def start_until_paused(cluster, folder):
    """Start a study of two runs without periodic checkpoints, and wait until both are at step 4."""
    options = ("--ray", cluster.address, "--checkpoint-every", "1000", "--validate-every", "3")
    command = study_command(mine(folder, steps=8, seeds=1), folder / "out", *options)
    with open(folder / "study.log", "w") as log:
        study = subprocess.Popen(command, stdout=log, stderr=log)
    runs = [folder / "out" / "runs" / f"{name}-seed0" for name in ("base", "v1")]
    wait_for(lambda: all((run / "paused-4").exists() for run in runs), study)
    return study, runs


def wait_for(condition, study=None):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline
        assert study is None or study.poll() is None
        time.sleep(0.1)


@pytest.mark.slow
@pytest.mark.parametrize("number", ["SIGTERM", "SIGKILL"], ids=["stopped", "killed"])
def test_runs_save_when_the_study_ends(cluster, tmp_path, number):
    """If Ray's workers exited first, they would kill the runs before these have saved."""
    study, runs = start_until_paused(cluster, tmp_path)
    study.send_signal(signal.Signals[number])
    code = study.wait(PATIENCE_S)
    if number == "SIGTERM":
        assert code == 1, (tmp_path / "study.log").read_text("utf-8")
    else:
        wait_for(lambda: all(row["state"] != "running" for row in states(tmp_path / "out").values()))
    assert [saved_step(run) for run in runs] == [5, 5]


@pytest.mark.slow
def test_a_run_moves_to_another_node_when_its_node_is_lost(cluster, tmp_path):
    import psutil

    study, runs = start_until_paused(cluster, tmp_path)
    raylets = [psutil.Process(node.all_processes["raylet"][0].process.pid) for node in cluster.worker_nodes]
    trees = [[raylet, *raylet.children(recursive=True)] for raylet in raylets]
    (lost,) = (tree for tree in trees if any(str(runs[1]) in process.cmdline() for process in tree))
    for process in reversed(lost):
        process.suspend()  # Otherwise the run would notice the death of its parent and save.
    for process in lost:
        process.kill()
    for run in runs:
        (run / "continue").touch()
    assert study.wait(PATIENCE_S) == 0, (tmp_path / "study.log").read_text("utf-8")
    for run, resumes in zip(runs, ([False], [False, True]), strict=True):
        log = (tmp_path / "out" / "jobs" / f"{run.name}.log").read_text("utf-8").splitlines()
        assert ["--resume" in line for line in log if line.startswith("$ ")] == resumes
        assert [line["step"] for line in lines(run) if line["split"] == "train"] == [2, 4, 6, 8]
    assert len(json.loads((tmp_path / "out" / "summary.json").read_text("utf-8"))["runs"]) == 2


def test_a_job_with_a_gpu_has_cores_for_four_loader_workers():
    study = Study(name="a", about="", variants={"base": RunConfig()}, base="base", seeds=(0,))
    engine = runner.engine(study, jobs=None, ray="auto", launcher=())
    assert engine.keywords == {"cores": 5, "device": "auto"}


@pytest.mark.parametrize(
    ("gpus", "nodes", "cores"),
    [
        (1, [{"CPU": 32.0, "GPU": 4.0}], 5),
        (1, [{"CPU": 64.0}, {"CPU": 16.0, "GPU": 4.0}], 4),
        (0, [{}, {"CPU": 2.0}], 2),
        (0, [{}], 5),
    ],
)
def test_a_job_fits_on_some_node(gpus, nodes, cores, capsys):
    assert available_cores(5, gpus, nodes) == cores
    assert bool(capsys.readouterr().err) == (cores < 5)


@pytest.mark.slow
def test_videos_on_ray_give_the_files_of_one_process_although_a_worker_is_killed(cluster, videos, tmp_path):
    for name, options in (("here", {}), ("there", {"ray": cluster.address})):
        network = make_mortal(str(tmp_path / "killed"))
        result = semraft.predict_files(network, videos, tmp_path / name, **options)
        assert (result.written, result.frames.damaged) == (12, 1)
    assert (tmp_path / "killed").exists()
    assert results_in(tmp_path / "there") == results_in(tmp_path / "here")


@pytest.mark.parametrize(
    ("device", "resources", "gpus"),
    [("cuda", {}, 1), ("cuda", {"CPU": 4}, 1), ("auto", {"CPU": 4, "GPU": 2}, 1), ("cpu", {"GPU": 2}, 0)],
)
def test_a_task_asks_for_a_gpu_that_the_cluster_has_yet_to_start(device, resources, gpus):
    assert count_gpus(device, resources) == gpus


def test_the_device_auto_is_not_guessed_silently(capsys):
    with pytest.raises(ValueError, match="cuda"):
        count_gpus("auto", {"memory": 1e9})
    assert count_gpus("auto", {"CPU": 4}) == 0
    assert "cuda" in capsys.readouterr().err
