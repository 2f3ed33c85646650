"""The cores and the memory that a process may use, which a container or a SLURM job may limit."""

import math
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

MEMBERSHIPS, GROUPS = Path("/proc/self/cgroup"), Path("/sys/fs/cgroup")
"""The file that names the control groups of this process, and the folder in which they are mounted."""
CORES = "SEMRAFT_CORES"
"""The environment variable with the number of cores that a study assigns to a run."""


def usable_cores() -> int:
    """Count the cores of this process's affinity, as far as the quotas of its control groups allow."""
    cores = [len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1]
    for group in _groups("cpu"):
        match _read_numbers(group, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"):
            case [quota, period]:
                cores.append(math.ceil(quota / period))
    return min(cores)


def usable_memory() -> float:
    """Return the least of the machine's, the control groups' and the SLURM job's memory, in bytes.

    The tasks that `srun` starts on one node share that memory equally. A batch script gets all of it.
    """
    import psutil  # Most commands never need it.

    limits: list[int] = [psutil.virtual_memory().total]
    for group in _groups("memory"):
        limits += _read_numbers(group, "memory.max", "memory.high", "memory.limit_in_bytes")
    per_node, per_cpu, cpus, per_gpu, gpus = (
        int(text) if (text := os.environ.get(f"SLURM_{name}", "")).isdecimal() else 0
        for name in ("MEM_PER_NODE", "MEM_PER_CPU", "CPUS_ON_NODE", "MEM_PER_GPU", "GPUS_ON_NODE")
    )
    # SLURM may also set its default per core or node for a job that asks for memory per GPU.
    if megabytes := per_gpu * gpus or per_node or per_cpu * cpus:  # For SLURM, 0 means all memory.
        limits.append(megabytes * 2**20)
    return min(limits) / _tasks_on_node()


def _tasks_on_node() -> int:
    """Count the tasks of this SLURM step on this node. SLURM lists three nodes as in `4(x2),3`."""
    # SLURM_TASKS_PER_NODE would count the tasks that could run, although a batch script runs only once.
    listed = os.environ.get("SLURM_STEP_TASKS_PER_NODE", "")
    counts = []
    for tasks, nodes in re.findall(r"([1-9]\d*)(?:\(x(\d+)\))?", listed):
        counts += [int(tasks)] * int(nodes or 1)
    node = os.environ.get("SLURM_NODEID", "")
    if node.isdecimal() and int(node) < len(counts):
        return counts[int(node)]
    return max(counts, default=1)


def _groups(controller: str) -> Iterator[Path]:
    """Yield the folders of this process's control groups and of their parents, in versions 1 and 2."""
    with suppress(OSError, ValueError):
        for line in MEMBERSHIPS.read_text(encoding="utf-8").splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers or controller in controllers.split(","):
                # In a container, only the top folder may exist, and it is then the container's group.
                top, group = GROUPS / (controllers and controller), PurePosixPath(path.lstrip("/"))
                yield from (top / folder for folder in (group, *group.parents))


def _read_numbers(group: Path, *files: str) -> list[int]:
    """Return the numbers in those files that exist. No limit is written as "max" or -1, and is left out."""
    words = []
    for file in files:
        with suppress(OSError):
            words += (group / file).read_text(encoding="utf-8").split()
    return [int(word) for word in words if word.isdecimal()]
