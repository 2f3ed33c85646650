"""The limits of containers and SLURM jobs, and the numbers of workers that follow from them."""

import os
from types import SimpleNamespace

import psutil
import pytest
import torch

import semraft
from semraft import runtime
from semraft.inference.jobs.scheduling.workers import choose_workers
from semraft.system import limits
from semraft.system.notices import SemraftWarning

GB = 2**30
NO_LIMIT_V1 = "9223372036854771712"
MACHINES = {
    "version 2, limited by a parent": (
        "0::/job/step",
        {"job/memory.max": 4 * GB, "job/cpu.max": "250000 100000"}
        | {"job/step/memory.max": "max", "job/step/cpu.max": "max 100000"},
    ),
    "version 1": (
        "4:memory:/job/step\n2:cpu,cpuacct:/job\n1:cpuset:/other\n0::/",
        {"memory/job/memory.limit_in_bytes": 4 * GB, "memory/job/step/memory.limit_in_bytes": NO_LIMIT_V1}
        | {"cpu/job/cpu.cfs_quota_us": 300000, "cpu/job/cpu.cfs_period_us": 100000}
        | {"cpu/cpu.cfs_quota_us": -1, "cpu/cpu.cfs_period_us": 100000},
    ),
    "a container that sees its group at the top": (
        "4:memory:/docker/abc\n2:cpu:/docker/abc",
        {"memory/memory.limit_in_bytes": 4 * GB, "cpu/cpu.cfs_quota_us": 3000, "cpu/cpu.cfs_period_us": 1000},
    ),
}


@pytest.fixture(autouse=True)
def large_node(tmp_path, monkeypatch):
    """16 cores and 256 GB, without control groups."""
    for name in [name for name in os.environ if name.startswith(("SLURM_", "SEMRAFT_CORES", "LOCAL_WORLD"))]:
        monkeypatch.delenv(name)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(16)), raising=False)
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(total=256 * GB))
    monkeypatch.setattr(limits, "MEMBERSHIPS", tmp_path / "cgroup")
    monkeypatch.setattr(limits, "GROUPS", tmp_path)


@pytest.mark.parametrize("machine", MACHINES)
def test_control_groups_limit_cores_and_memory(machine, tmp_path):
    assert (runtime.own_cores(), limits.usable_memory()) == (16, 256 * GB)
    memberships, files = MACHINES[machine]
    for name, content in (files | {"cgroup": memberships}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{content}\n")
    assert (runtime.own_cores(), limits.usable_memory()) == (3, 4 * GB)


@pytest.mark.parametrize(
    ("variables", "workers", "loaders"),
    [
        ({"MEM_PER_NODE": "0"}, 16, 15),
        ({"MEM_PER_NODE": "4096"}, 1, 4),
        ({"MEM_PER_CPU": "512", "CPUS_ON_NODE": "16"}, 2, 8),
        ({"MEM_PER_GPU": "2048", "GPUS_ON_NODE": "2"}, 1, 4),
    ],
)
def test_workers_fit_into_the_memory_of_a_slurm_job(variables, workers, loaders, monkeypatch):
    for name, value in variables.items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert choose_workers(semraft.raft_tiny(), 1920 * 1080) == workers
    assert runtime.loader_workers("auto", torch.device("cuda")) == loaders


def test_the_plan_of_the_memory_counts_the_working_size(monkeypatch):
    monkeypatch.setenv("SLURM_MEM_PER_NODE", "16384")
    network = semraft.raft_tiny()
    assert [choose_workers(network, 3840 * 2160, max_side=side) for side in (None, 960)] == [1, 4]
    monkeypatch.setenv("SLURM_MEM_PER_NODE", "800")
    with pytest.warns(SemraftWarning, match="lower max_side"):
        choose_workers(network, 3840 * 2160, max_side=960)


def test_too_many_workers_are_started_with_a_notice(monkeypatch):
    monkeypatch.setenv("SLURM_MEM_PER_NODE", "4096")
    with pytest.warns(SemraftWarning, match="4295 MB: lower workers"):
        assert choose_workers(semraft.raft_tiny(), 1920 * 1080, 16) == 16


@pytest.mark.parametrize(
    ("variables", "gigabytes"),
    [
        ({"NTASKS_PER_NODE": "4"}, 16),
        ({"TASKS_PER_NODE": "32", "NODEID": "0"}, 16),
        ({"STEP_TASKS_PER_NODE": "4(x2),2", "NODEID": "1"}, 4),
        ({"STEP_TASKS_PER_NODE": "4(x2),2", "NODEID": "2"}, 8),
        ({"TASKS_PER_NODE": "4", "STEP_TASKS_PER_NODE": "1", "NODEID": "0"}, 16),
        ({"STEP_TASKS_PER_NODE": "4", "MEM_PER_NODE": "", "MEM_PER_CPU": "1024", "CPUS_ON_NODE": "8"}, 2),
        ({"STEP_TASKS_PER_NODE": "4", "MEM_PER_NODE": "0"}, 64),
    ],
)
def test_only_the_tasks_of_a_step_share_the_memory(variables, gigabytes, monkeypatch):
    for name, value in ({"MEM_PER_NODE": "16384"} | variables).items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert limits.usable_memory() == gigabytes * GB
