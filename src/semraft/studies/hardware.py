"""The choice of where the jobs of a study run, and how many at a time."""

import re
import shutil
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from semraft.config import RunConfig
from semraft.config.resumable import MICRO_BATCH
from semraft.runs.directory import ENVIRONMENT, has_results
from semraft.runs.schema import Environment
from semraft.storage.records import read_json
from semraft.studies.plan import jobs_of
from semraft.studies.study import Study
from semraft.system import linux_needed
from semraft.system.engine.local import local_engine, share_cores, visible_gpus
from semraft.system.engine.ray_cluster import ray_engine, require_cluster
from semraft.system.engine.tasks import Engine
from semraft.system.limits import usable_cores, usable_memory
from semraft.system.notices import inform, option, warn

SLURM_LAUNCHERS = ("srun", "salloc", "sbatch")
WORKERS_ON_RAY = 4
"""Data loader workers to reserve cores for when `data.workers` is `auto` and a job may use a GPU. A worker
loads about 10 VIPER samples per second, and a GPU consumes about 25."""
RUNS_MEMORY_FRAC = 0.85
"""The fraction of the memory that the runs may fill. The system and the study's own process need the rest."""


class Slots(NamedTuple):
    """How the runs of a study share this machine. These are the first arguments of `local_engine`."""

    jobs: int
    gpus: list[str]
    threads: dict[str, str]


def engine(
    study: Study, *, jobs: int | None, ray: str, launcher: Sequence[str], folder: Path | None = None
) -> Engine:
    """Choose where the jobs of a study run: on this machine, or on the Ray cluster at the address `ray`.

    Raises:
        ValueError: If `require_valid_options` refuses the options.
    """
    require_valid_options(jobs, ray, launcher)
    if not ray:
        return partial(local_engine, *choose_slots(study, jobs, launcher, folder), launcher)
    devices = {config.device for config in study.variants.values()}
    device = "cuda" if devices - {"auto", "cpu"} else "auto" if "auto" in devices else "cpu"
    return partial(ray_engine, ray, cores=_count_processes(study, on_ray=True), device=device)


def choose_slots(study: Study, jobs: int | None, launcher: Sequence[str], folder: Path | None) -> Slots:
    """Divide this machine among the runs of a study.

    By default it runs one job per GPU or, without GPUs, as many jobs as it has cores and memory for. The
    number depends only on the study and the machine, not on how many jobs remain or on the memory that is
    free, because the number of threads affects rounding. With a launcher, the launcher assigns the resources.

    Args:
        folder: The study's folder. Its begun runs gain no threads if the memory leaves cores unused.
    """
    gpus = [] if launcher else study_gpus(study)
    cores = usable_cores()
    runs = len(study.variants) * len(study.seeds)
    if jobs or launcher or gpus or _uses_other_gpu(study):
        jobs = jobs or min(runs, len(gpus) or 1)
        return Slots(jobs, gpus, {} if launcher else share_cores(cores, jobs))
    by_cores = min(runs, max(1, cores // _count_processes(study, on_ray=False)))
    jobs, threads = _fit_into_memory(study, by_cores, cores, folder)
    return Slots(jobs, gpus, threads)


def _count_processes(study: Study, on_ray: bool) -> int:
    return 1 + max(_workers(config, on_ray) for config in study.variants.values())


def require_valid_options(jobs: int | None, ray: str, launcher: Sequence[str]) -> None:
    """Raise a ValueError if `jobs` is less than 1, or `ray` is combined with `jobs` or `launcher`."""
    if jobs is not None and jobs < 1:
        raise ValueError(f"{option('jobs')} is {jobs}: expected 1 or more")
    if launcher and Path(launcher[0]).stem in SLURM_LAUNCHERS and (reason := linux_needed("SLURM")):
        raise ValueError(f"{reason}: omit {option('launcher')} to train on this machine")
    if ray and (launcher or jobs):
        raise ValueError(
            f"{option('ray')} schedules the runs itself: remove {option('launcher')} and {option('jobs')}"
        )


def _uses_other_gpu(study: Study) -> bool:
    """Return whether the runs would share a GPU that nvidia-smi does not list, such as AMD's or Intel's."""
    from semraft.runtime import has_automatic_gpu  # Only torch knows these devices.

    devices = {config.device for config in study.variants.values()}
    return bool(devices - {"auto", "cpu"}) or ("auto" in devices and has_automatic_gpu())


def _fit_into_memory(
    study: Study, by_cores: int, cores: int, folder: Path | None
) -> tuple[int, dict[str, str]]:
    """Return how many of `by_cores` runs fit into the memory, and their threads. A limit is announced."""
    from semraft.studies.run_memory import (
        estimate_loader_bytes,  # It imports torch.
        estimate_run_bytes,
    )

    memory_bytes = usable_memory()
    run_bytes = estimate_run_bytes(study)
    for jobs in range(by_cores, 0, -1):
        job_bytes = run_bytes + estimate_loader_bytes(study, cores // jobs)
        if jobs * job_bytes <= RUNS_MEMORY_FRAC * memory_bytes:
            break
    sizes = f"a run needs about {job_bytes / 1e9:.1f} of the {memory_bytes / 1e9:.1f} GB of memory"
    threads = share_cores(cores, jobs)
    kept = ""
    begun_threads = _begun_threads(study, folder) if folder and jobs < by_cores else 0
    if 0 < begun_threads < int(threads["OMP_NUM_THREADS"]):
        threads["OMP_NUM_THREADS"] = str(begun_threads)
        kept = f", and the threads per run stay at {begun_threads} to keep the rounding"
    if job_bytes > memory_bytes:
        remedy = (
            f"if it runs out, lower {option(MICRO_BATCH)} or pass {option('model.recompute', 'everything')}"
        )
        warn(f"training 1 run at a time, because {sizes}{kept}: {remedy}")
    elif jobs < by_cores:
        count = "1 run" if jobs == 1 else f"{jobs} runs"
        override = f"{option('jobs')} overrides this"
        inform(f"training {count} at a time instead of {by_cores}, because {sizes}{kept}; {override}")
    return jobs, threads


def _begun_threads(study: Study, folder: Path) -> int:
    """Return the threads of the study's first run that has results, or 0 if it has none."""
    for job in jobs_of(study, folder):
        with suppress(OSError, ValueError):  # The checks of the study report a missing or corrupt record.
            if has_results(job.run):
                return read_json(job.run / ENVIRONMENT, Environment).get("threads", 0)
    return 0


def gpu_index(device: str) -> int | None:
    """Return the N of the device `cuda:N`, or None for any other device."""
    return int(match[1]) if (match := re.fullmatch(r"cuda:(\d+)", device)) else None


def study_gpus(study: Study) -> list[str]:
    """Return the GPUs of this machine that a study's devices select, as values of CUDA_VISIBLE_DEVICES."""
    devices = {config.device for config in study.used_variants.values()}
    if not devices.isdisjoint(("auto", "cuda")):
        return visible_gpus()
    indices = set(map(gpu_index, devices)) - {None}
    return [gpu for index, gpu in enumerate(visible_gpus()) if index in indices] if indices else []


def require_hardware(study: Study, ray: str, launcher: Sequence[str]) -> None:
    """Raise a ValueError if the launcher, the cluster or a device that a study names is not available."""
    if not launcher:
        _require_devices(study, ray)
        needs_gpu = any(config.precision == "float16" for config in study.used_variants.values())
        if needs_gpu and not (ray or study_gpus(study) or _uses_other_gpu(study)):
            raise ValueError(
                f"the study trains in float16, which needs a GPU: use one, or begin the study with "
                f"{option('precision', 'float32')}"
            )
    elif shutil.which(launcher[0]) is None:
        raise ValueError(f"{option('launcher')}: cannot start {launcher[0]}: name an executable program")
    if ray:
        require_cluster(ray)


def _require_devices(study: Study, ray: str) -> None:
    """Raise a ValueError if a study names a device that its runs cannot get without a launcher."""
    for device in sorted({config.device for config in study.variants.values()} - {"auto", "cpu"}):
        index = gpu_index(device)
        if ray:
            if index:
                raise ValueError(f"{option('ray')} assigns the GPUs: remove {option('device', device)}")
        elif (device == "cuda" or index is not None) and (count := len(visible_gpus())):
            if (index or 0) >= count:
                known = ", ".join(f"cuda:{number}" for number in range(count))
                raise ValueError(f"{option('device', device)}: the visible GPUs are {known}")
        else:
            from semraft.runtime import choose_device  # Only torch knows the other devices.

            choose_device(device)


def _workers(config: RunConfig, on_ray: bool) -> int:
    """Return the number of loader workers to reserve cores for. Locally, `auto` adapts to the free cores."""
    if config.data.workers != "auto":
        return config.data.workers
    return WORKERS_ON_RAY if on_ray and config.device != "cpu" else 0
