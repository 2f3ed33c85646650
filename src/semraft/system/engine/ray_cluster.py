"""Run tasks on a Ray cluster (the `ray` extra)."""

import os
import signal
import socket
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from semraft.system import linux_needed
from semraft.system.engine.tasks import Slot, Submit, Task
from semraft.system.engine.worker import GRACE_S
from semraft.system.extras import how_to_get
from semraft.system.limits import CORES
from semraft.system.notices import option, warn

KNOCK_S = 5.0
"""Time limit for the first connection. Ray itself retries an unreachable cluster for minutes."""
RETRIES = 10
"""How often a task may lose its node or its worker process before it counts as failed."""
KEEPALIVE = {"RAY_grpc_client_keepalive_time_ms": "65000", "RAY_grpc_client_keepalive_timeout_ms": "30000"}
"""The task of a node that falls silent moves only when its connection times out, by default after 7 minutes.
Ray's workers expect at most one ping per minute."""


@contextmanager
def ray_engine(
    address: str, cores: int, device: str, shared: object = None, tasks: int = 0, memory_bytes: int = 0
) -> Iterator[Submit]:
    """Run tasks on a Ray cluster. On exit, stop the running tasks and wait until they have saved.

    Every node must have semraft installed and see the tasks' files under the same paths. When a node is
    lost, Ray moves its tasks to other nodes, where they resume from their files.

    Args:
        address: The address of the cluster, or `auto` for the cluster that this machine belongs to.
        cores: Number of cores to reserve per task. It is reduced if no node has that many.
        device: Each task reserves one GPU for `cuda`, and for `auto` if the cluster has any.
        shared: The value of `Slot.shared`.
        tasks: The number of tasks, if they work as well with fewer cores. They then share the cluster.
        memory_bytes: The memory to reserve per task. It is reduced if no node has that much.

    Raises:
        ValueError: If Ray is not installed or no cluster responds at the address. See also `count_gpus`.
    """
    ray = _connect(address)
    started: list[Any] = []
    try:
        resources = ray.cluster_resources()
        gpus = count_gpus(device, resources)
        nodes = [node["Resources"] for node in ray.nodes() if node["Alive"]]
        if tasks and _most_cores(gpus, nodes):  # Nodes that have yet to start have an unknown size.
            at_once = min(tasks, resources["GPU"]) if gpus else tasks
            if memory_bytes:
                by_memory = sum(node.get("memory", 0) // memory_bytes for node in nodes)
                at_once = min(at_once, by_memory or 1)
            share = int(resources.get("CPU", 0) // at_once)
            cores = max(min(cores, share, _most_cores(gpus, nodes)), 1)
        cores = available_cores(cores, gpus, nodes)
        memory = _available_memory(memory_bytes, cores, gpus, nodes)
        # Ray starts a new process for each task with a GPU. A reused process would keep its first GPU.
        configure = ray.remote(num_cpus=cores, num_gpus=gpus, memory=memory or None, max_retries=RETRIES)
        remote = configure(_run_interruptible)
        environment = {"OMP_NUM_THREADS": str(cores), CORES: str(cores)}
        stored = None if shared is None else ray.put(shared)

        def submit(task: Task) -> Future[Any]:
            started.append(remote.remote(task, environment, Path.cwd(), stored))
            future: Future[Any] = started[-1].future()
            return future

        yield submit
    finally:
        # Cancelling raises KeyboardInterrupt in a task, which lets it save. Waiting tasks come first,
        # so that they do not start on the cores that become free.
        for reference in reversed(started):
            ray.cancel(reference)
        if started:
            ray.wait(started, num_returns=len(started), timeout=GRACE_S + KNOCK_S)
        ray.shutdown()


def count_gpus(device: str, resources: Mapping[str, float]) -> int:
    """Return the GPUs that a task reserves. A cluster that scales up starts a GPU only for such a request.

    Raises:
        ValueError: The device is `auto`, and the cluster has no workers that could show what it offers.
    """
    if device != "auto" or resources.get("GPU"):
        return int(device != "cpu")
    remedy = f"pass {option('device', 'cuda')} to wait for nodes with a GPU, or {option('device', 'cpu')}"
    if not resources.get("CPU"):
        raise ValueError(f"the Ray cluster has no workers yet: {remedy}")
    warn(f"the Ray cluster has no GPU at present, so the tasks use its CPUs: {remedy}")
    return 0


def _run_interruptible(task: Task, environment: Mapping[str, str], directory: Path, shared: object) -> Any:
    """Run a task in a Ray worker, such that `ray.cancel` interrupts it.

    Ray cancels by simulating Ctrl-C, which a worker ignores if a script started its node in the background.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return task.execute(Slot(environment=environment, directory=directory, shared=shared))


def available_cores(wanted: int, gpus: int, nodes: Sequence[Mapping[str, float]]) -> int:
    """Limit the cores of a task to what the largest node has, per GPU if the task uses one.

    Ray would wait forever for a task that fits on no node. A cluster without any cores may still be scaling
    up, so it sets no limit.
    """
    most = _most_cores(gpus, nodes)
    if not 0 < most < wanted:
        return wanted
    unit = "GPU" if gpus else "node"
    warn(f"Ray has at most {most} cores per {unit}: each task gets {most}, not {wanted}")
    return most


def _available_memory(wanted: int, cores: int, gpus: int, nodes: Sequence[Mapping[str, float]]) -> int:
    """Limit the memory of a task to the largest node that has its cores and its GPU."""
    usable = [node for node in nodes if node.get("GPU", 0) >= gpus and node.get("CPU", 0) >= cores]
    most = int(max((node.get("memory", 0) for node in usable), default=0))
    if not 0 < most < wanted:
        return wanted
    warn(f"Ray has at most {most / 1e6:.0f} MB of memory per node, but a task may need {wanted / 1e6:.0f} MB")
    return most


def _most_cores(gpus: int, nodes: Sequence[Mapping[str, float]]) -> int:
    usable = [node for node in nodes if node.get("GPU", 0) >= gpus]
    return max((int(node.get("CPU", 0) / (node["GPU"] if gpus else 1)) for node in usable), default=0)


def require_cluster(address: str) -> None:
    """Raise a ValueError unless Ray is installed and a cluster responds at an address."""
    _connect(address).shutdown()


def _connect(address: str) -> Any:
    """Connect to a cluster and return the `ray` module."""
    if reason := linux_needed("Ray"):
        raise ValueError(f"{reason}: omit {option('ray')} to use this machine")
    host, _, port = address.removeprefix("ray://").rpartition(":")
    handler = signal.getsignal(signal.SIGTERM)
    for name, value in KEEPALIVE.items():  # Ray reads them when it is imported.
        os.environ.setdefault(name, value)
    try:
        if port.isdigit() and find_spec("ray"):  # Without Ray, the missing package is the error to report.
            socket.create_connection((host, int(port)), KNOCK_S).close()
        import ray

        ray.init(address=address, log_to_driver=False)
    except ImportError as error:
        raise ValueError(f"{option('ray')} needs Ray: {how_to_get('ray', 'ray')}") from error
    except (OSError, RuntimeError, ValueError) as error:
        raise ValueError(f"no Ray cluster at {address}: {error}") from error
    # In the main thread, Ray has replaced it with a handler that exits without a message.
    if signal.getsignal(signal.SIGTERM) != handler:
        signal.signal(signal.SIGTERM, handler)
    return ray
