"""Several videos at once: the same files, one bar, and the number of processes."""

import logging
import subprocess
from unittest.mock import Mock

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.scheduling import dispatch, parallel, workers
from semraft.inference.jobs.scheduling.meter import Journal, PairBar
from semraft.inference.jobs.scheduling.recordings import Method, Recording
from semraft.system.engine import ray_cluster
from semraft.system.notices import SemraftWarning
from tests.unit.inference.jobs.jobs import Shift, make_mortal, predict_plain, results_in, videos

__all__ = ["videos"]  # pytest finds imported fixtures by name.

pytestmark = pytest.mark.filterwarnings("ignore:.*no rigid scene")
FULL_HD = Recording((), pairs=1200, pixels=2_000_000)


@pytest.mark.extended
def test_two_jobs_write_the_files_of_one_although_a_process_is_killed(videos, tmp_path, caplog):
    caplog.set_level(logging.INFO, "semraft")
    for jobs in (1, 2):
        out = tmp_path / str(jobs)
        network = make_mortal(str(tmp_path / "killed"))
        with pytest.warns(SemraftWarning, match=r"c\.mp4"):
            result = predict_plain(network, videos, out, overlay=out / "o.mp4", jobs=jobs)
        assert (result.written, result.frames.damaged, result.overlay.path.name) == (12, 1, "o_d.mp4")
    assert (tmp_path / "killed").exists()
    assert results_in(tmp_path / "2") == results_in(tmp_path / "1")
    assert "d: post-processing" in caplog.text


@pytest.mark.extended
def test_python_and_short_videos_start_no_process(videos, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(subprocess, "Popen", None)
    monkeypatch.setattr(workers, "own_cores", lambda: 8)
    command = (
        f"predict {videos} --out {tmp_path}/out --formats flo --num-updates 1 --finish none --device cpu"
    )
    assert run(command.split()) == 1
    printed = capsys.readouterr()
    assert "3 of 4 were predicted without an error (12 pairs; errors in c)" in printed.out
    assert "12/12" in printed.err
    monkeypatch.setattr(workers, "MIN_PAIRS_PER_JOB", 1)
    with pytest.warns(SemraftWarning, match=r"c\.mp4"):
        assert predict_plain(Shift(), videos, tmp_path / "python", formats=["flo"]).written == 12


def test_a_network_that_cannot_be_sent_is_refused_unless_the_number_of_jobs_is_free(
    videos, tmp_path, monkeypatch
):
    monkeypatch.setattr(workers, "own_cores", lambda: 2)
    monkeypatch.setattr(workers, "MIN_PAIRS_PER_JOB", 1)
    two = [videos / "a.mp4", videos / "b.mp4"]
    with pytest.raises(ValueError, match="pass jobs=1"):
        predict_plain(Shift(), two, tmp_path / "out", jobs=2)
    assert predict_plain(Shift(), two, tmp_path / "out", formats=["flo"], jobs="auto").written == 8


@pytest.mark.parametrize(
    ("options", "named"), [("--jobs 0", "--jobs"), ("--jobs 2 --ray auto", "remove --jobs")]
)
def test_wrong_options_are_named(videos, tmp_path, capsys, options, named):
    assert run(f"predict {videos} --out {tmp_path}/out {options}".split()) == 2
    assert named in capsys.readouterr().err


@pytest.mark.parametrize(
    ("pairs", "memory_gb", "gpus", "detects", "jobs"),
    [
        (100 * [1200], 256, 0, False, 32),
        (3 * [1200], 256, 0, False, 3),
        (100 * [1200], 16, 0, False, 4),
        (100 * [1200], 16, 0, True, 3),
        (100 * [1200], 1, 0, False, 1),
        (100 * [1200], 256, 2, False, 8),
        (4 * [10], 256, 0, False, 1),
    ],
)
def test_the_default_fits_the_machine(monkeypatch, pairs, memory_gb, gpus, detects, jobs):
    monkeypatch.setattr(workers, "own_cores", lambda: 32)
    monkeypatch.setattr(workers, "usable_memory", lambda: memory_gb * 1e9)
    assert workers.choose_jobs(pairs, 2_000_000, gpus, detects) == jobs


@pytest.mark.parametrize(("device", "gpus"), [("auto", ["2", "5"]), ("cuda:1", []), (None, [])])
def test_videos_spread_over_the_gpus_unless_one_is_chosen(monkeypatch, tmp_path, device, gpus):
    class OnGpu(torch.Tensor):
        device = torch.device("cuda:1")

    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2,5")
    monkeypatch.setattr(parallel, "reference_tensor", lambda network: OnGpu())
    monkeypatch.setattr(workers, "own_cores", lambda: 32)
    monkeypatch.setattr(workers, "usable_memory", lambda: 256e9)
    method = Method(semraft.raft_tiny(), None, JobOptions(out=tmp_path, device=device, jobs="auto"), None)
    assert parallel.spread_gpus(method.network, method.options) == gpus
    assert dispatch.count_jobs(method, 40 * [FULL_HD]) == (8 if gpus else 4)


@pytest.mark.filterwarnings("ignore:Ray has at most", "ignore:the Ray cluster has no GPU")
@pytest.mark.parametrize(("node_gb", "gpus", "task_gb"), [(32, 0, 4), (32, 2, 4), (3, 0, 3)])
def test_a_video_on_ray_reserves_its_memory(monkeypatch, tmp_path, node_gb, gpus, task_gb):
    node = {"CPU": 32.0, "GPU": gpus, "memory": node_gb * 1e9}
    ray = Mock(cluster_resources=lambda: node, nodes=lambda: [{"Resources": node, "Alive": True}])
    monkeypatch.setattr(ray_cluster, "_connect", lambda address: ray)
    options = JobOptions(out=tmp_path, device="auto", ray="auto", objects="detect")
    method = Method(semraft.raft_tiny(), None, options, None)
    packed = parallel.PackedMethod(b"", None, options, (), False, False)
    with parallel._choose_engine(method, packed, 100 * [FULL_HD], 1)[0]:
        request = ray.remote.call_args.kwargs
    assert "max_calls" not in request
    assert (request["memory"], request["num_cpus"], request["num_gpus"]) == (task_gb * 1e9, 4, min(gpus, 1))


def test_a_journal_carries_progress_and_skips_what_a_killed_job_left(tmp_path, caplog):
    caplog.set_level(logging.INFO, "semraft")
    path = tmp_path / "0.jsonl"
    path.write_text('{"inform": "half a li\n{"inform": "it is late"}\n{"warn": "b_000003: it is dark"}\n')
    Journal(path).record("b", 7, 20)
    with path.open("a") as file:
        file.write('{"inform": "still being wri')
    reader = Journal(path)
    with PairBar({"a": 10, "b": 19}) as bar, pytest.warns(SemraftWarning, match="^b_000003: it is dark"):
        reader.repeat(bar, "b")
    assert (bar._bar.n, bar._bar.total) == (7, 30)
    with path.open("a") as file:
        file.write('tten"}\n')
    reader.repeat(bar, "b")
    assert caplog.messages == ["b: it is late", "b: still being written"]
