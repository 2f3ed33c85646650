"""Tasks in the processes of the local engine: reuse, loss, and stopping."""

import os
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import psutil
import pytest

from semraft.system import IS_WINDOWS
from semraft.system.engine import worker
from semraft.system.engine.local import RETRIES, local_engine
from tests.systems import kill_this_process

PATIENCE_S = 120


@dataclass
class Call:
    function: object
    argument: object = None

    def execute(self, slot):
        return slot.call(self.function, self.argument)


def describe(_):
    print("This must not disturb the result.")
    return (os.getpid(), os.getppid()), os.environ["CUDA_VISIBLE_DEVICES"]


def die(marks):
    """Kill the process as often as the name of the file says."""
    with marks.open("a") as file:
        file.write("x")
    if marks.stat().st_size <= int(marks.name):
        kill_this_process()
    return "survived"


def work_until_stopped(folder):
    try:
        (folder / "started").touch()
        while True:
            time.sleep(0.01)
    finally:
        (folder / "saved").touch()


def wait_for(path):
    deadline = time.monotonic() + PATIENCE_S
    while not path.exists():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.mark.extended
def test_the_tasks_of_a_slot_share_its_process_and_its_gpu():
    with worker.start_early(3, "json"), local_engine(2, ["4", "7"], {}) as submit:
        early = {process.pid for process in worker._early}
        places = {submit(Call(describe)).result() for _ in range(6)}
    assert sorted(gpu for _, gpu in places) == ["4", "7"]
    # The python.exe of a virtual environment starts the interpreter as its child.
    assert all(early.intersection(pids) for pids, _ in places)
    assert not any(map(psutil.pid_exists, early))


def test_a_task_may_hold_a_function_that_the_worker_cannot_import():
    with local_engine(1, [], {}) as submit:
        assert submit(Call(lambda number: number + 1, 2)).result() == 3


@pytest.mark.slow
def test_a_task_that_loses_its_process_is_repeated_and_does_not_stop_the_next(tmp_path):
    with local_engine(1, [], {}) as submit:
        hopeless, lucky = [submit(Call(die, tmp_path / str(times))) for times in (RETRIES + 1, 1)]
        with pytest.raises(worker.WorkerLost, match="exit code 1" if IS_WINDOWS else "SIGKILL"):
            hopeless.result()
        assert lucky.result() == "survived"


@pytest.mark.extended
@pytest.mark.extended
def test_leaving_the_engine_lets_a_task_save_and_starts_no_other(tmp_path):
    with local_engine(1, [], {}) as submit:
        submit(Call(work_until_stopped, tmp_path))
        submit(Call(die, tmp_path / "0"))
        wait_for(tmp_path / "started")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["saved", "started"]


def test_a_task_saves_and_ends_when_its_parent_is_killed(tmp_path):
    code = (
        f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import *\n"
        "with local_engine(1, [], {}) as submit: submit(Call(work_until_stopped, Path(sys.argv[1]))).result()"
    )
    with subprocess.Popen([sys.executable, "-c", code, str(Path(tmp_path))]) as parent:
        wait_for(tmp_path / "started")
        parent.kill()
    wait_for(tmp_path / "saved")
