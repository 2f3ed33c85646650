"""Agreement between processes, with simulated replies. tests/e2e/test_endings.py uses real processes."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import psutil
import pytest
import torch

from semraft import distributed
from semraft.distributed import (
    Processes,
    StopReason,
    TrainingStopped,
    by_all,
    joined_processes,
    lost_processes_named,
)
from semraft.system.connections import SILENCE_S
from semraft.training.session import Session
from tests.patience import PATIENCE_S
from tests.systems import native

GLOO = "[../third_party/gloo/gloo/transport/tcp/pair.cc:553] Connection closed by peer [127.0.0.1]:12011"


@pytest.fixture
def other(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Simulate a second process. The test supplies its value for each collective operation."""
    says: list[float] = []

    def largest(value: torch.Tensor, group: object = None) -> torch.Tensor:
        says.append(float(value))
        return torch.maximum(value, torch.tensor(says.pop(0)))

    monkeypatch.setattr(distributed, "largest_over_processes", largest)
    return says


def agree_on_stop_reason(own: StopReason) -> StopReason:
    session = Mock(upcoming=OSError() if own is StopReason.UNREADABLE else "a batch")
    session.is_late.return_value = own is StopReason.LATE
    session.is_asked.return_value = own is StopReason.ASKED
    return Session.agree_on_stop_reason(session)


@pytest.mark.parametrize("own", StopReason)
@pytest.mark.parametrize("others", StopReason)
def test_the_most_severe_ending_of_all_counts(
    other: list[float], own: StopReason, others: StopReason
) -> None:
    other.append(float(others))
    assert agree_on_stop_reason(own) is max(own, others)
    assert other == [float(own)]


@pytest.mark.extended
def test_a_single_process_keeps_its_stop_reason() -> None:
    assert [agree_on_stop_reason(own) for own in StopReason] == list(StopReason)


def test_a_process_that_never_joins_gives_a_one_line_error(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    alone = {"RANK": "0", "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "0"}
    for name, value in alone.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(distributed, "STEP_WAIT", timedelta(seconds=1))
    with (
        pytest.raises(TrainingStopped, match=r"could not connect"),
        joined_processes(torch.device("cpu"), tmp_path),
    ):
        pass


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists a process's sockets")
def test_the_connections_of_gloo_are_probed_and_no_others() -> None:
    """tests/cluster cuts a real link."""
    store = torch.distributed.HashStore()

    def join(rank: int) -> object:
        options = torch.distributed.ProcessGroupGloo._Options()
        options._devices = [torch.distributed.ProcessGroupGloo.create_device(hostname="127.0.0.1")]
        return torch.distributed.ProcessGroupGloo(store, rank, 2, options)

    def connected() -> set[int]:
        return {found.fd for found in psutil.Process().net_connections("tcp") if found.raddr}

    before = connected()
    with distributed.probing_new_connections(), ThreadPoolExecutor(2) as pool:
        groups = list(pool.map(join, range(2)))
        other = socket.socket()
    with other:
        assert not other.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    ends = connected() - before
    assert len(ends) == len(groups)
    for descriptor in ends:
        with socket.socket(fileno=os.dup(descriptor)) as end:
            assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 1000 * SILENCE_S


def test_work_has_failed_for_all_when_it_has_in_one(other: list[float]) -> None:
    processes, done = Processes(rank=0, count=2), []
    for fails_there in (0.0, 1.0):
        other.append(fails_there)
        with pytest.raises(ValueError, match="no folder"), by_all(processes):
            raise ValueError("no folder")
    assert other == [1.0, 1.0]
    other[:] = [0.0]
    with by_all(processes):
        done.append("here")
    other[:] = [1.0]
    with pytest.raises(TrainingStopped, match="another process failed"), by_all(processes):
        done.append("here")
    assert (done, other) == (["here", "here"], [0.0])


def test_a_lost_process_gives_a_one_line_error() -> None:
    two, run = Processes(rank=1, count=2), Path("runs/a")
    for lost in (RuntimeError(GLOO), torch.distributed.DistBackendError("NCCL error: remote process exited")):
        with pytest.raises(TrainingStopped) as told, lost_processes_named(two, run):
            raise lost
        assert "process 1 of 2" in str(told.value)
        assert native("`semraft train --resume runs/a`") in str(told.value)
    with pytest.raises(RuntimeError, match="shapes"), lost_processes_named(two, run):
        raise RuntimeError("shapes do not fit")
    with pytest.raises(RuntimeError, match="gloo"), lost_processes_named(Processes(), run):
        raise RuntimeError(GLOO)


JOINS_THREE_TIMES = """
import os, time, torch
from semraft.distributed import joined_processes, mean_over_processes

for _ in range(3):
    time.sleep(0.3 * int(os.environ["RANK"]))  # The first process then finds the other's old address.
    with joined_processes(torch.device("cpu"), "run") as processes:
        print(float(mean_over_processes(torch.tensor(float(processes.rank)))))
"""


@pytest.mark.slow
def test_one_script_under_torchrun_joins_for_several_runs(tmp_path):
    script = tmp_path / "seeds.py"
    script.write_text(JOINS_THREE_TIMES, "utf-8")
    options = ["--nproc-per-node=2", "--rdzv-backend=c10d", "--rdzv-endpoint=127.0.0.1:0"]
    command = [sys.executable, "-m", "torch.distributed.run", *options, "--local-addr=127.0.0.1", script]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.stdout.count("0.5") == 6, done.stderr
