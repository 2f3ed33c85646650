"""Predict several videos at once, as tasks of the engine that also runs the studies."""

import io
import os
import pickle
import sys
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, wait
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

import cloudpickle  # type: ignore[import-untyped]
import cv2
import torch
from threadpoolctl import threadpool_limits  # type: ignore[import-untyped]

from semraft import notices, runtime
from semraft.engine.local import local_engine, share_cores, visible_gpus
from semraft.engine.ray_cluster import ray_engine
from semraft.engine.tasks import Slot, Submit
from semraft.models.kernel_choice import prefers_plain, use_kernels
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.notices import inform, option
from semraft.plugins.loading import import_plugin
from semraft.plugins.registry import active_plugins
from semraft.sequence.jobs.identity import JobKey, NetworkIdentity
from semraft.sequence.jobs.job_options import JobOptions
from semraft.sequence.jobs.resume import JOURNALS, Workspace
from semraft.sequence.jobs.summary import JobResult
from semraft.sequence.scheduling.meter import Journal, PairBar
from semraft.sequence.scheduling.recordings import (
    Method,
    Recording,
    failed_result,
    is_disk_full,
    needs_traceback,
    predict_recording,
)
from semraft.sequence.scheduling.workers import CORES_PER_JOB

WATCH_S = 0.25
"""The journals are read this often."""


class PackedMethod(NamedTuple):
    """A `Method`, and what else a process must know in order to predict as its caller would."""

    network: bytes
    identity: NetworkIdentity
    options: JobOptions
    plugins: tuple[str, ...]
    """The plugins that define classes of the network."""
    has_plain_kernels: bool
    is_command_line: bool


@dataclass(frozen=True)
class VideoTask:
    """The job of one recording, as a task of an engine."""

    recording: Recording
    journal: Path
    device: str
    jobs: int
    """The number of jobs that share the memory of the task's machine, as far as it is known."""

    def execute(self, slot: Slot) -> JobResult | OSError:
        """Predict the recording in the slot's process. A full disk is returned, and no error is raised."""
        return slot.call(_predict_here, self, slot.shared)


def pack_method(method: Method) -> PackedMethod:
    """Serialize a method for other processes.

    Raises:
        ValueError: The network holds something that cannot be serialized.
    """
    network = method.network
    content = io.BytesIO()
    try:
        # Unlike pickle, cloudpickle includes the classes of the user's script or notebook.
        torch.save(network, content, pickle_module=cloudpickle)
    except (TypeError, RuntimeError, AttributeError, pickle.PicklingError) as error:
        remedy = f"omit {option('ray')}" if method.options.ray else f"pass {option('jobs', 1)}"
        raise ValueError(f"the network cannot be sent to another process ({error}): {remedy}") from error
    plugins = [plugin.name for plugin in active_plugins()]
    if record := getattr(network, "plugin", None):
        plugins.append(record["name"])
    script = Path(getattr(sys.modules["__main__"], "__file__", None) or "").resolve()
    return PackedMethod(
        network=content.getvalue(),
        identity=method.identity,
        options=method.options,
        plugins=tuple(name for name in plugins if Path(name).resolve() != script),
        has_plain_kernels=prefers_plain(reference_tensor(network).device),
        is_command_line=notices.is_command_line,
    )


def predict_at_once(
    method: Method, packed: PackedMethod, recordings: Sequence[Recording], jobs: int, bar: PairBar
) -> Iterator[JobResult]:
    """Predict each recording in another process, and yield the results as they arrive.

    Args:
        jobs: The number of processes on this machine. It is ignored on Ray.
    """
    options = method.options
    engine, device = _choose_engine(method, packed, recordings, jobs)
    with Workspace(options.home, JobKey(JOURNALS, uuid.uuid4().hex, "")) as folder:
        try:
            with engine as submit:
                # The longest videos come first, so that no core waits long for the last one.
                ordered = sorted(recordings, key=lambda one: one.pairs * one.pixels, reverse=True)
                tasks = [
                    VideoTask(recording, folder.path.absolute() / f"{number}.jsonl", device, jobs)
                    for number, recording in enumerate(ordered)
                ]
                yield from _watch(submit, tasks, bar)
        finally:
            folder.remove()


def _choose_engine(
    method: Method, packed: PackedMethod, recordings: Sequence[Recording], jobs: int
) -> tuple[AbstractContextManager[Submit], str]:
    """Return the engine, and the device that its tasks ask for."""
    options = method.options
    device = reference_tensor(method.network).device
    if options.ray:
        name = (options.device or device.type).partition(":")[0]
        cores = options.workers or CORES_PER_JOB
        tasks = 0 if options.workers else len(recordings)
        return ray_engine(options.ray, cores, name != "cpu", packed, tasks), name
    gpus = spread_gpus(method.network, options)
    inform(f"predicting {jobs} videos at once" + (f" on the GPUs {', '.join(gpus[:jobs])}" if gpus else ""))
    engine = local_engine(jobs, gpus, share_cores(runtime.own_cores(), jobs), shared=packed)
    return engine, device.type if gpus else str(device)


def spread_gpus(network: FlowNetwork, options: JobOptions) -> list[str]:
    """Return the GPUs to spread the videos over. There are none if the user has chosen one."""
    is_free = reference_tensor(network).device.type == "cuda" and options.device in ("auto", "cuda")
    return visible_gpus() if is_free else []


def _watch(submit: Submit, tasks: Sequence[VideoTask], bar: PairBar) -> Iterator[JobResult]:
    """Submit the tasks, repeat their messages, and yield each result."""
    futures = {submit(task): task for task in tasks}
    journals = {task.journal.name: (Journal(task.journal), task.recording.name) for task in tasks}
    running = set(futures)
    while running:
        ended, running = wait(running, WATCH_S, FIRST_COMPLETED)
        for file in sorted(journals.keys() & os.listdir(tasks[0].journal.parent)):
            journal, name = journals[file]
            journal.repeat(bar, name)
        for future in ended:
            task = futures.pop(future)
            journal, name = journals.pop(task.journal.name)
            journal.repeat(bar, name)  # A network file system may list a file later than it can be opened.
            task.journal.unlink(missing_ok=True)
            if error := future.exception():
                yield failed_result(task.recording, error)
            elif isinstance(result := future.result(), OSError):
                raise result
            else:
                yield result


def _predict_here(task: VideoTask, packed: PackedMethod) -> JobResult | OSError:
    """Do the work of `VideoTask.execute` in a worker."""
    notices.is_command_line = packed.is_command_line
    journal = Journal(task.journal)
    with journal.capture(), use_kernels("plain" if packed.has_plain_kernels else "auto"):
        try:
            network = _unpack_network(packed.network, packed.plugins, task.device)
            options = replace(packed.options, jobs=task.jobs, ray="")
            method = Method(network, packed.identity, options, options.resolve_outputs(network))
            result = predict_recording(method, task.recording, journal)
        except Exception as error:  # It would end the process, and the engine would repeat the task in vain.
            if is_disk_full(error):
                return OSError(error.errno, error.strerror)
            if needs_traceback(error):
                raise
            return failed_result(task.recording, error)
    # The reader of the pairs cannot be sent back.
    return result._replace(found=replace(result.found, pairs=iter(())))


@lru_cache(maxsize=1)
def _unpack_network(content: bytes, plugins: tuple[str, ...], device: str) -> FlowNetwork:
    """Prepare a worker for its first task."""
    # The libraries were imported before the process got its share of the cores.
    threads = int(os.environ["OMP_NUM_THREADS"])
    torch.set_num_threads(threads)
    cv2.setNumThreads(threads)
    threadpool_limits(threads, "blas")
    runtime.keep_freed_memory()
    runtime.bound_kernel_caches()
    for plugin in plugins:
        import_plugin(plugin)
    network: FlowNetwork = torch.load(io.BytesIO(content), map_location="cpu", weights_only=False)
    return network.to(runtime.choose_device(device))
