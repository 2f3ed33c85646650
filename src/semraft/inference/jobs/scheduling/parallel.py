"""Predict several videos at once, as tasks of the engine that also runs the studies."""

import io
import os
import pickle
import sys
import uuid
from collections.abc import Generator, Iterator, Sequence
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

from semraft import runtime
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.against import Against
from semraft.inference.jobs.identity import JobKey
from semraft.inference.jobs.resume import JOURNALS, Workspace
from semraft.inference.jobs.scheduling.meter import Journal, PairBar
from semraft.inference.jobs.scheduling.recordings import (
    Method,
    Recording,
    failed_result,
    is_disk_full,
    needs_traceback,
    predict_recording,
)
from semraft.inference.jobs.scheduling.workers import CORES_PER_JOB, count_planned_pixels, estimate_job_bytes
from semraft.inference.jobs.summary import JobResult
from semraft.models.kernel_choice import prefers_plain, use_kernels
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.identity import NetworkIdentity
from semraft.plugins.folders import ADDED_FOLDERS
from semraft.plugins.loading import import_in_worker, require_distinct_neighbors
from semraft.plugins.registry import active_plugins
from semraft.system import notices
from semraft.system.engine.local import local_engine, share_cores, visible_gpus
from semraft.system.engine.ray_cluster import ray_engine
from semraft.system.engine.tasks import NoSlotLeft, Slot, SlotFailed, Submit
from semraft.system.engine.worker import WorkerLost
from semraft.system.full_memory import is_out_of_memory
from semraft.system.notices import inform, option, warn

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
    added_folders: bytes = pickle.dumps({})
    """The pickled ADDED_FOLDERS."""


@dataclass(frozen=True)
class VideoTask:
    """The job of one recording, as a task of an engine."""

    recording: Recording
    journal: Path
    device: str
    jobs: int
    """The number of jobs that share the memory of the task's machine, as far as it is known."""

    def execute(self, slot: Slot) -> JobResult | OSError:
        """Predict the recording in the slot's process. The error of a full disk is returned.

        Raises:
            SlotFailed: The slot's device is full or broken.
        """
        outcome = slot.call(_predict_here, self, slot.shared)
        if isinstance(outcome, SlotFailed):
            device = f"GPU {slot.gpu}" if slot.gpu else f"the device {self.device}"
            raise SlotFailed(f"{device} has failed ({outcome})")
        return outcome


def pack_method(method: Method) -> PackedMethod:
    """Serialize a method for other processes.

    Raises:
        ValueError: The network holds something that cannot be serialized.
    """
    network = method.network
    plugins = [plugin.name for plugin in active_plugins()]
    networks = [network] if method.against is None else [network, method.against.network]
    plugins += [record["name"] for model in networks if (record := getattr(model, "plugin", None))]
    content = io.BytesIO()
    try:
        require_distinct_neighbors(plugins)
        # Unlike pickle, cloudpickle includes the classes of the user's script or notebook.
        torch.save((network, method.against), content, pickle_module=cloudpickle)
    except (TypeError, RuntimeError, AttributeError, pickle.PicklingError) as error:
        remedy = f"omit {option('ray')}" if method.options.ray else f"pass {option('jobs', 1)}"
        raise ValueError(f"the network cannot be sent to another process ({error}): {remedy}") from error
    script = Path(getattr(sys.modules["__main__"], "__file__", None) or "").resolve()
    return PackedMethod(
        network=content.getvalue(),
        identity=method.identity,
        options=method.options,
        plugins=tuple(name for name in plugins if Path(name).resolve() != script),
        has_plain_kernels=prefers_plain(reference_tensor(network).device),
        is_command_line=notices.is_command_line,
        added_folders=pickle.dumps(ADDED_FOLDERS),
    )


def predict_at_once(
    method: Method, packed: PackedMethod, recordings: Sequence[Recording], jobs: int, bar: PairBar
) -> Generator[JobResult, None, list[Recording]]:
    """Predict each recording in another process, and yield the results as they arrive.

    Args:
        jobs: The number of processes on this machine. It is ignored on Ray.

    Returns:
        The recordings that are left to the caller, because no other process had a working device.
    """
    options = method.options
    engine, device = _choose_engine(method, packed, recordings, jobs)
    with Workspace(options.home, JobKey(JOURNALS, uuid.uuid4().hex, "")) as folder:
        try:
            with engine as submit:
                # The longest videos come first, so that no core waits long for the last one.
                ordered = sorted(recordings, key=lambda video: video.pairs * video.pixels, reverse=True)
                tasks = [
                    VideoTask(recording, folder.path.absolute() / f"{number}.jsonl", device, jobs)
                    for number, recording in enumerate(ordered)
                ]
                left = yield from _run_in_rounds(submit, tasks, bar, on_ray=bool(options.ray))
        finally:
            folder.remove()
    if left:
        remedy = (
            "check the GPUs of the cluster" if options.ray else f"{option('jobs', 1)} does so from the start"
        )
        warn(
            f"predicting {len(left)} of {len(recordings)} videos in the main process on "
            f"{reference_tensor(method.network).device}, because the other processes have failed: {remedy}"
        )
    return [task.recording for task in left]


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
        pixels = count_planned_pixels(max(recording.pixels for recording in recordings), options.max_side)
        memory_bytes = estimate_job_bytes(pixels, options.objects == "detect", options.workers or 1)
        return ray_engine(options.ray, cores, name, packed, tasks, memory_bytes), name
    gpus = spread_gpus(method.network, options)
    inform(f"predicting {jobs} videos at once" + (f" on the GPUs {', '.join(gpus[:jobs])}" if gpus else ""))
    engine = local_engine(jobs, gpus[:jobs], share_cores(runtime.own_cores(), jobs), shared=packed)
    return engine, device.type if gpus else str(device)


def spread_gpus(network: FlowNetwork, options: JobOptions) -> list[str]:
    """Return the GPUs to spread the videos over. There are none if the user has chosen one."""
    is_free = reference_tensor(network).device.type == "cuda" and options.device in ("auto", "cuda")
    return visible_gpus() if is_free else []


def count_gpus(network: FlowNetwork, options: JobOptions) -> int:
    """Count the accelerators that the jobs share."""
    if reference_tensor(network).device.type == "cpu":
        return 0
    return max(len(spread_gpus(network, options)), 1)


def _run_in_rounds(
    submit: Submit, tasks: list[VideoTask], bar: PairBar, on_ray: bool
) -> Generator[JobResult, None, list[VideoTask]]:
    """Yield the result of each task, and return the tasks that found no working device.

    A task whose device fails is repeated after the others. A video that is too large for every GPU therefore
    does not retire the slots while other videos need them.
    """
    crashes: dict[VideoTask, BaseException] = {}
    advice = "" if on_ray else f" with one process fewer; {option('jobs', 1)} uses only one"
    while tasks:
        postponed = []
        has_slots = True
        for task, outcome in _watch(submit, tasks, bar):
            if isinstance(outcome, JobResult):
                yield outcome
            elif isinstance(outcome, SlotFailed):
                reason = getattr(outcome, "cause", outcome)  # Ray wraps the error with its traceback.
                warn(f"{task.recording.paths[0]}: {reason}, so the video will be resumed{advice}")
                postponed.append(task)
            elif task in crashes:  # It might end the main process too.
                yield failed_result(task.recording, crashes[task])
            elif isinstance(outcome, WorkerLost) and task.device != "cpu":
                warn(f"{task.recording.paths[0]}: {outcome}, so the video will be resumed in another process")
                crashes[task] = outcome
                postponed.append(task)
            elif isinstance(outcome, NoSlotLeft):
                has_slots = False
                postponed.append(task)
            else:
                yield failed_result(task.recording, outcome)
        # Ray cannot retire a GPU, so its rounds end when one of them finishes no video.
        if not has_slots or (on_ray and len(postponed) == len(tasks)):
            yield from (failed_result(task.recording, crashes[task]) for task in postponed if task in crashes)
            return [task for task in postponed if task not in crashes]
        tasks = postponed
    return []


def _watch(
    submit: Submit, tasks: Sequence[VideoTask], bar: PairBar
) -> Iterator[tuple[VideoTask, JobResult | BaseException]]:
    """Submit the tasks, repeat their messages, and yield each task with its result or its error."""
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
                yield task, error
            elif isinstance(result := future.result(), OSError):
                raise result
            else:
                yield task, result


def _predict_here(task: VideoTask, packed: PackedMethod) -> JobResult | OSError | SlotFailed:
    """Do the work of `VideoTask.execute` in a worker."""
    notices.is_command_line = packed.is_command_line
    journal = Journal(task.journal)
    with journal.capture(), use_kernels("plain" if packed.has_plain_kernels else "auto"):
        try:
            network, against = _unpack_network(
                packed.network, packed.plugins, packed.added_folders, task.device
            )
            options = replace(packed.options, jobs=task.jobs, ray="")
            method = Method(network, packed.identity, options, options.resolve_outputs(network), against)
            result = predict_recording(method, task.recording, journal, in_slot=True)
        except Exception as error:  # It would end the process, and the engine would repeat the task in vain.
            if is_disk_full(error):
                return OSError(error.errno, error.strerror)
            if runtime.is_device_failure(error):
                # The remedies for a full GPU are named only if the main process lacks memory too.
                cause = error.__cause__ if is_out_of_memory(error.__cause__) else error
                return SlotFailed(str(cause).strip().partition("\n")[0] or type(cause).__name__)
            if needs_traceback(error):
                raise
            return failed_result(task.recording, error)
    # The reader of the pairs cannot be sent back.
    return result._replace(found=replace(result.found, pairs=iter(())))


@lru_cache(maxsize=1)
def _unpack_network(
    content: bytes, plugins: tuple[str, ...], added_folders: bytes, device: str
) -> tuple[FlowNetwork, Against | None]:
    """Prepare a worker for its first task."""
    # The libraries were imported before the process got its share of the cores.
    threads = int(os.environ["OMP_NUM_THREADS"])
    torch.set_num_threads(threads)
    cv2.setNumThreads(threads)
    threadpool_limits(threads, "blas")
    runtime.keep_freed_memory()
    runtime.bound_kernel_caches()
    for plugin in plugins:
        import_in_worker(plugin, pickle.loads(added_folders))
    network, against = torch.load(io.BytesIO(content), map_location="cpu", weights_only=False)
    try:
        place = runtime.choose_device(device)
        if against is not None:
            against.network.to(place)
        return network.to(place), against
    except (ValueError, RuntimeError) as error:  # For example, another process has the GPU in exclusive mode.
        raise SlotFailed(str(error).partition("; ")[0]) from error
