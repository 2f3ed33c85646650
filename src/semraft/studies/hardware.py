"""The choice of where the jobs of a study run, and how many at a time."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from semraft.config import RunConfig
from semraft.engine.local import local_engine, share_cores, visible_gpus
from semraft.engine.ray_cluster import ray_engine
from semraft.engine.tasks import Engine
from semraft.notices import option
from semraft.studies.study import Study
from semraft.system import linux_needed
from semraft.system.limits import usable_cores

SLURM_LAUNCHERS = ("srun", "salloc", "sbatch")
WORKERS_ON_RAY = 4
"""Data loader workers to reserve cores for when `data.workers` is `auto` and a job may use a GPU. A worker
loads about 10 VIPER samples per second, and a GPU consumes about 25."""


def engine(study: Study, *, jobs: int | None, ray: str, launcher: Sequence[str]) -> Engine:
    """Choose where the jobs of a study run: on this machine, or on the Ray cluster at the address `ray`.

    By default this machine runs one job per GPU or, without GPUs, as many jobs as it has cores for. The
    number depends only on the study and the machine, not on how many jobs remain, because the number of
    threads affects rounding. With a launcher, the launcher assigns the resources.

    Raises:
        ValueError: If `jobs` is less than 1, or `ray` is combined with `jobs` or `launcher`.
    """
    if jobs is not None and jobs < 1:
        raise ValueError(f"{option('jobs')} is {jobs}: expected 1 or more")
    if launcher and Path(launcher[0]).stem in SLURM_LAUNCHERS and (reason := linux_needed("SLURM")):
        raise ValueError(f"{reason}: omit {option('launcher')} to train on this machine")
    configs = study.variants.values()
    gpus = [] if launcher or all(config.device == "cpu" for config in configs) else visible_gpus()
    processes = 1 + max(_workers(config, bool(ray)) for config in configs)
    if ray:
        if launcher or jobs:
            raise ValueError(
                f"{option('ray')} schedules the runs itself: remove {option('launcher')} and {option('jobs')}"
            )
        return partial(ray_engine, ray, cores=processes, gpu=any(c.device != "cpu" for c in configs))
    cores = usable_cores()
    carried = 1 if launcher else len(gpus) or max(1, cores // processes)
    jobs = jobs or min(len(study.variants) * len(study.seeds), carried)
    threads = {} if launcher else share_cores(cores, jobs)
    return partial(local_engine, jobs, gpus, threads, launcher)


def _workers(config: RunConfig, on_ray: bool) -> int:
    """Return the number of loader workers to reserve cores for. Locally, `auto` adapts to the free cores."""
    if config.data.workers != "auto":
        return config.data.workers
    return WORKERS_ON_RAY if on_ray and config.device != "cpu" else 0
