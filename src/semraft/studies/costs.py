"""Extrapolate the time and the disk space of a study's unfinished runs from short trials on this machine."""

import heapq
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean

from semraft.config import RunConfig, changed
from semraft.config.run_span import count_moment_batches, next_validation
from semraft.results.diagnosis.rollback import GOES_BACK
from semraft.studies.hardware import Slots, gpu_index
from semraft.studies.job import Job, is_done
from semraft.studies.plan import find_initial_jobs
from semraft.studies.preview import Stage
from semraft.studies.scenes import with_few_scenes
from semraft.studies.trial import TrialRequest, run_trial
from semraft.training.progress.trial_run import STORED_SCENES, RunCosts
from semraft.training.recovery import HEALTHY_KEPT, KEPT_PARTS


@dataclass(frozen=True, kw_only=True, slots=True)
class StageCosts:
    """The estimate for one `Stage`."""

    measured: dict[str, RunCosts]
    parallel: int
    run_s: dict[Job, float]
    total_s: float
    disk_bytes: float


def estimate_stage(stage: Stage, slots: Slots, files: Mapping[str, str], scratch: Path) -> StageCosts:
    """Time the variants of a stage's unfinished runs, and add up the runs as the study will schedule them.

    Args:
        files: The file to read for each name of weights that is no file itself.
    """
    study, pending = stage.study, stage.pending
    initial = [job for job in find_initial_jobs(study, pending) if not is_done(job)]
    parallel = min(slots.jobs, len(initial) + len(pending))
    first_jobs = {job.variant: job for job in reversed(pending)}
    names = [name for name in study.variants if name in first_jobs]
    configs: dict[str, RunConfig] = {}
    rendering_s: dict[str, float] = {}
    for name in names:
        config = _trial_config(stage, first_jobs[name], files, slots)
        configs[name], rendering_s[name] = with_few_scenes(study, config, STORED_SCENES, scratch)
    requests = [
        TrialRequest(
            configs={name: configs[name] for name in names[slot::parallel] or [names[slot % len(names)]]},
            job=pending[0],
            scratch=scratch / str(slot),
            environment={**slots.threads, **_select_gpu(slots, slot)},
        )
        for slot in range(parallel)
    ]
    with ThreadPoolExecutor(parallel) as pool:
        results, starts_s = zip(*pool.map(run_trial, requests), strict=True)
    measured = {name: costs[name] for name in names for costs in results if name in costs}
    run_s: dict[Job, float] = {}
    disk_bytes = 0.0
    for job in (*initial, *pending):
        costs = measured.get(job.variant, measured[names[0]])  # Any variant may score the initial weights.
        work_s, job_bytes = estimate_run(study.variants[job.variant], job, stage.resumed.get(job), costs)
        run_s[job] = fmean(starts_s) + work_s + (rendering_s[job.variant] if job.steps else 0)
        disk_bytes += job_bytes
    total_s = schedule(list(run_s.values()), parallel)
    return StageCosts(
        measured=measured, parallel=parallel, run_s=run_s, total_s=total_s, disk_bytes=disk_bytes
    )


def _trial_config(stage: Stage, job: Job, files: Mapping[str, str], slots: Slots) -> RunConfig:
    config = stage.study.job_config(job.variant, job.seed)
    weights = files.get(config.model.weights, config.model.weights)
    if weights and job in stage.resumed:  # Its initial weights may be gone.
        weights = str(job.last_checkpoint)
    elif job.start and job.start.exists():
        weights = str(job.start)
    if slots.gpus and gpu_index(config.device) is not None:
        config = replace(config, device="cuda")  # The process sees only its slot's GPU.
    return changed(config, model={"weights": weights})


def _select_gpu(slots: Slots, slot: int) -> dict[str, str]:
    return {"CUDA_VISIBLE_DEVICES": slots.gpus[slot % len(slots.gpus)]} if slots.gpus else {}


def estimate_run(config: RunConfig, job: Job, done_steps: int | None, costs: RunCosts) -> tuple[float, float]:
    """Return the seconds that a job needs after the start of its process, and the bytes that it adds.

    Args:
        done_steps: The step from which the run resumes, or None for a new run.
    """
    first = max(done_steps or 0, config.start_step) if job.steps else 0
    steps = job.steps - first
    validations = 1
    step = first
    while (step := next_validation(config, step + 1)) < job.steps:
        validations += 1
    checkpoints = job.steps // config.checkpoint_every - first // config.checkpoint_every
    kept = 0
    if job.steps and done_steps is None:
        steps += count_moment_batches(config)
        validations += bool(config.model.weights and config.validate_start)
        if config.when_worse in GOES_BACK:
            kept = 1 + min(checkpoints, HEALTHY_KEPT + max(0, KEPT_PARTS - validations))
    validation = costs.validation
    seconds = steps * costs.steps.step_s + validations * validation.scores_s
    seconds += max(checkpoints, validations) * validation.checkpoint_s
    size = steps * costs.steps.step_bytes + validations * validation.scores_bytes
    return seconds, size + (validations + kept) * validation.checkpoint_bytes + validation.saved_pairs_bytes


def schedule(durations_s: Sequence[float], slots: int) -> float:
    """Return the time after which all jobs have ended, if each takes the first slot that becomes free."""
    ends_s = [0.0] * slots
    for duration_s in durations_s:
        heapq.heapreplace(ends_s, ends_s[0] + duration_s)
    return max(ends_s)
