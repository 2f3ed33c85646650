"""Run the jobs of a study as tasks on a Ray cluster (the `ray` extra)."""

import signal
import socket
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from semraft.config.data import CORES
from semraft.extras import install_command
from semraft.notices import option, warn
from semraft.studies.job import GRACE_S, Job, Submit, run_job

KNOCK_S = 5.0
"""Time limit for the first connection. Ray itself retries an unreachable cluster for minutes."""
RETRIES = 10
"""Number of nodes that a job may lose before it counts as failed."""
WORKERS_ON_RAY = 4
"""Data loader workers to reserve cores for when `data.workers` is `auto` and a job may use a GPU. A worker
loads about 10 VIPER samples per second, and a GPU consumes about 25."""


@contextmanager
def ray_engine(address: str, cores: int, gpu: bool) -> Iterator[Submit]:
    """Run jobs as tasks of a Ray cluster. On exit, stop the running jobs and wait until they have saved.

    Every node must have semraft installed and see the study's folder under the same path. When a node is
    lost, Ray moves its jobs to other nodes, where they resume from their last checkpoint.

    Args:
        address: The address of the cluster, or `auto` for the cluster that this machine belongs to.
        cores: Number of cores to reserve per job. It is reduced if no node has that many.
        gpu: Whether to reserve one GPU per job, if the cluster has any.

    Raises:
        ValueError: If Ray is not installed or no cluster responds at the address.
    """
    ray = _connect(address)
    started: list[Any] = []
    try:
        gpus = 1 if gpu and ray.cluster_resources().get("GPU") else 0
        cores = available_cores(cores, gpus, [node["Resources"] for node in ray.nodes() if node["Alive"]])
        task = ray.remote(num_cpus=cores, num_gpus=gpus, max_retries=RETRIES)(_run_interruptible)
        environment = {"OMP_NUM_THREADS": str(cores), CORES: str(cores)}

        def submit(job: Job) -> Future[int]:
            started.append(task.remote(job, environment=environment, directory=Path.cwd()))
            future: Future[int] = started[-1].future()
            return future

        yield submit
    finally:
        # Cancelling raises KeyboardInterrupt in `run_job`, which lets the run save. Waiting tasks come first,
        # so that they do not start on the cores that become free.
        for reference in reversed(started):
            ray.cancel(reference)
        if started:
            ray.wait(started, num_returns=len(started), timeout=GRACE_S + KNOCK_S)
        ray.shutdown()


def _run_interruptible(job: Job, environment: Mapping[str, str], directory: Path) -> int:
    """Run a job in a Ray worker, such that `ray.cancel` interrupts it.

    Ray cancels by simulating Ctrl-C, which a worker ignores if a script started its node in the background.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return run_job(job, environment=environment, directory=directory)


def available_cores(wanted: int, gpus: int, nodes: Sequence[Mapping[str, float]]) -> int:
    """Limit the cores of a job to what the largest node has, per GPU if the job uses one.

    Ray would wait forever for a task that fits on no node. A cluster without any cores may still be scaling
    up, so it sets no limit.
    """
    usable = [node for node in nodes if node.get("GPU", 0) >= gpus]
    most = max((int(node.get("CPU", 0) / (node["GPU"] if gpus else 1)) for node in usable), default=0)
    if not 0 < most < wanted:
        return wanted
    unit = "GPU" if gpus else "node"
    warn(f"Ray has at most {most} cores per {unit}: each run gets {most}, not {wanted}")
    return most


def _connect(address: str) -> Any:
    """Connect to a cluster and return the `ray` module."""
    host, _, port = address.removeprefix("ray://").rpartition(":")
    handler = signal.getsignal(signal.SIGTERM)
    try:
        if port.isdigit():
            socket.create_connection((host, int(port)), KNOCK_S).close()
        import ray

        ray.init(address=address, log_to_driver=False)
    except ImportError as error:
        raise ValueError(f"{option('ray')} needs Ray: {install_command('ray')}") from error
    except (OSError, RuntimeError, ValueError) as error:
        raise ValueError(f"no Ray cluster at {address}: {error}") from error
    signal.signal(signal.SIGTERM, handler)  # Ray has replaced it with a handler that exits without a message.
    return ray
