"""A full or broken GPU does not fail the videos. Threads take the place of the processes."""

import threading

import pytest
import torch

import semraft
from semraft.inference.jobs.job import Job
from semraft.inference.jobs.scheduling import dispatch, parallel
from semraft.inference.jobs.scheduling.meter import Journal
from semraft.models.custom import as_network
from semraft.system.engine.worker import Worker, WorkerLost
from semraft.system.notices import SemraftWarning
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.jobs import Shift, predict_plain

pytestmark = pytest.mark.extended

NAMES = "abcde"
FULL = torch.OutOfMemoryError("CUDA out of memory")


@pytest.fixture
def predict(tmp_path, monkeypatch):
    """A function that predicts five videos on two GPUs, and returns where each has succeeded."""
    videos = [write_clip(tmp_path / f"{name}.mp4", [frame(0), frame(1)]) for name in NAMES]
    place = threading.local()
    lock = threading.Lock()
    pack = parallel.pack_method
    choose_engine = parallel._choose_engine
    run_job = Job.run
    monkeypatch.setattr(dispatch, "pack_method", lambda one: pack(one._replace(network=semraft.raft_tiny())))
    monkeypatch.setattr(parallel, "_unpack_network", lambda *arguments: (as_network(Shift()), None))
    monkeypatch.setattr(parallel, "_choose_engine", lambda *given: (choose_engine(*given)[0], "cuda"))
    monkeypatch.setattr(parallel, "spread_gpus", lambda *arguments: ["0", "1"])
    monkeypatch.setattr(Journal, "capture", lambda self: lock)

    def predict(error, fails):
        succeeded = {}

        def call(self, function, arguments, environment, directory):
            place.gpu = environment["CUDA_VISIBLE_DEVICES"]
            if isinstance(error, WorkerLost) and fails(arguments[0].recording.name, place.gpu):
                raise error
            return function(*arguments)

        def run(job):
            gpu = getattr(place, "gpu", "main")
            if fails(job.clip.name, gpu):
                raise error
            succeeded[job.clip.name] = gpu
            return run_job(job)

        monkeypatch.setattr(Worker, "call", call)
        monkeypatch.setattr(Job, "run", run)
        result = predict_plain(Shift(), videos, tmp_path / "out", formats=["flo"], jobs=2)
        assert result.written == len(succeeded) == len(NAMES) - result.frames.damaged
        return succeeded

    return predict


@pytest.mark.parametrize(
    "error", [FULL, RuntimeError("CUDA error: unspecified launch failure"), WorkerLost("SIGSEGV")]
)
def test_the_videos_move_to_the_working_gpu(predict, error):
    with pytest.warns(SemraftWarning, match=str(error)) as caught:
        assert predict(error, lambda name, gpu: gpu == "1") == dict.fromkeys(NAMES, "0")
    assert len(caught) == 1


def test_the_main_process_predicts_if_no_other_can(predict):
    with pytest.warns(SemraftWarning, match="jobs=1"):
        assert predict(FULL, lambda name, gpu: gpu != "main") == dict.fromkeys(NAMES, "main")


@pytest.mark.parametrize("error", [FULL, ValueError("corrupt"), WorkerLost("SIGSEGV")])
def test_a_video_that_fails_everywhere_leaves_the_gpus_to_the_others(predict, error):
    with pytest.warns(SemraftWarning):
        succeeded = predict(error, lambda name, gpu: name == "a")
    assert sorted(succeeded) == list("bcde")
    assert "main" not in succeeded.values()
