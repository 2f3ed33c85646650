"""Estimate the time and the disk space that the unfinished runs of a study need on this machine."""

import heapq
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean

from semraft.config import RunConfig, changed
from semraft.config.loss_warmup import MEASURED_STEPS
from semraft.config.per_dataset import parse_mixture
from semraft.config.run_span import count_moment_batches
from semraft.results.diagnosis.rollback import GOES_BACK
from semraft.runs.checkpoints import LAST
from semraft.studies.hardware import Slots, gpu_index
from semraft.studies.job import Job, is_done
from semraft.studies.plan import find_initial_jobs
from semraft.studies.preview import Stage
from semraft.studies.scenes import is_worth_storing, store_few_scenes
from semraft.studies.trial import TrialRequest, run_trials
from semraft.training.fixed_pairs import PAIRS
from semraft.training.progress.run_costs import SCENES, RunCosts, StepCosts
from semraft.training.recovery import KEPT_PARTS, SOUND_KEPT


@dataclass(frozen=True, kw_only=True, slots=True)
class StageCosts:
    """The estimate for one `Stage`. It is empty if no variant could be measured."""

    measured: dict[str, RunCosts]
    assumed: list[str]
    """The variants that the time did not suffice for. They count as much as the first one."""
    errors: dict[str, str]
    parallel: int
    run_s: dict[Job, float]
    total_s: float
    disk_bytes: float
    checkpoint: Path | None
    """A checkpoint of the first variant, from which the trials of the next stage can start."""


def estimate_stage(
    stage: Stage, slots: Slots, weights: Mapping[str, str], scratch: Path, budget_s: float
) -> StageCosts:
    """Measure the variants of a stage's unfinished runs, and add up the runs as the study will schedule them.

    Args:
        weights: The file to read for each variant whose configuration does not name it.
    """
    study, pending = stage.study, stage.pending
    initial = [job for job in find_initial_jobs(study, pending) if not is_done(job)]
    parallel = min(slots.jobs, len(initial) + len(pending))
    first_jobs = {job.variant: job for job in reversed(pending)}
    names = [name for name in study.variants if name in first_jobs]
    configs = {name: _trial_config(stage, first_jobs[name], weights.get(name, ""), slots) for name in names}
    for data in {config.data for config in configs.values() if is_worth_storing(study, config.data)}:
        few = store_few_scenes(data, SCENES, scratch)
        configs |= {
            name: replace(config, data=few) for name, config in configs.items() if config.data == data
        }
    requests = [
        TrialRequest(
            configs={name: configs[name] for name in names[slot::parallel] or [names[slot % len(names)]]},
            job=pending[0],
            scratch=scratch / str(slot),
            budget_s=budget_s,
            environment={**slots.threads, **_select_gpu(slots, slot)},
        )
        for slot in range(parallel)
    ]
    results = run_trials(requests)
    measured = {name: result.costs[name] for name in names for result in results if name in result.costs}
    errors = {name: error for result in results for name, error in result.errors.items()}
    run_s: dict[Job, float] = {}
    disk_bytes = 0.0
    if measured:
        # Only the first variant of a process loads the libraries and the kernels, as every run does.
        start_s = fmean(
            it.process_s + next(iter(it.costs.values())).steps.start_s for it in results if it.costs
        )
        for job in (*initial, *pending):
            costs = measured.get(job.variant) or next(iter(measured.values()))
            work_s, job_bytes = estimate_run(study.variants[job.variant], job, stage.resumed.get(job), costs)
            run_s[job] = start_s + work_s
            disk_bytes += job_bytes
    return StageCosts(
        measured=measured,
        assumed=[name for name in names if name not in measured and name not in errors],
        errors=errors,
        parallel=parallel,
        run_s=run_s,
        total_s=schedule(list(run_s.values()), parallel),
        disk_bytes=disk_bytes,
        checkpoint=next(scratch.glob(f"*/*/{LAST}"), None),
    )


def _trial_config(stage: Stage, job: Job, weights: str, slots: Slots) -> RunConfig:
    config = stage.study.job_config(job.variant, job.seed)
    if job.start and job.start.exists():
        weights = str(job.start)
    if slots.gpus and gpu_index(config.device) is not None:
        config = replace(config, device="cuda")  # The process sees only its slot's GPU.
    return changed(config, model={"weights": weights or config.model.weights})


def _select_gpu(slots: Slots, slot: int) -> dict[str, str]:
    return {"CUDA_VISIBLE_DEVICES": slots.gpus[slot % len(slots.gpus)]} if slots.gpus else {}


def estimate_run(config: RunConfig, job: Job, done_steps: int | None, costs: RunCosts) -> tuple[float, float]:
    """Return the seconds that a job needs after the start of its process, and the bytes that it adds.

    Args:
        done_steps: The step from which the run resumes, or None for a new run.
    """
    validation = costs.validation
    validation_s = validation.sets_s + validation.fixed_pairs_s + validation.checkpoint_s
    validation_bytes = validation.checkpoint_bytes + validation.scores_bytes
    if not job.steps:
        return validation_s + validation.saved_pairs_s, validation_bytes + validation.saved_pairs_bytes
    first = max(done_steps or 0, config.start_step)
    steps = job.steps - first
    validations = len(set(_list_validated_steps(config, first, job.steps)))
    seconds = (
        job.steps // config.checkpoint_every - first // config.checkpoint_every
    ) * validation.checkpoint_s
    kept = 0
    if done_steps is None:
        has_shares = any(term.share is not None for term in config.loss.terms)
        steps += count_moment_batches(config) + MEASURED_STEPS * has_shares
        if config.model.weights and config.validate_start:
            validations += 1
        elif config.model.weights:
            seconds += validation.fixed_pairs_s
        if config.when_worse in GOES_BACK:
            kept = 1 + min(steps // config.checkpoint_every, SOUND_KEPT + max(0, KEPT_PARTS - validations))
    seconds += steps * costs.steps.step_s + validations * validation_s
    seconds += _estimate_rendering_s(config, steps, costs.steps)
    size = validations * validation_bytes + kept * validation.checkpoint_bytes
    return seconds + validation.saved_pairs_s, size + validation.saved_pairs_bytes


def _estimate_rendering_s(config: RunConfig, steps: int, costs: StepCosts) -> float:
    """Return the time by which rendering delays a run. Each loader process renders its own scenes."""
    if not costs.render_s:
        return 0.0
    weights = dict(parse_mixture(config.data.train))
    reads_per_step = config.optim.batch * weights["world"] / sum(weights.values())
    scenes = min(config.data.world.scenes, config.data.train_pairs or config.data.world.scenes)
    reads = steps * reads_per_step
    fixed_pairs_s = min(PAIRS, reads) * costs.render_s
    if not costs.workers:
        return fixed_pairs_s + min(scenes, reads) * costs.render_s
    # In each pass over the scenes, a worker gets a random part of them, and renders beside the steps.
    total_s = fixed_pairs_s
    for number in range(min(math.ceil(reads / scenes), 10 * costs.workers)):
        new_frac = (1 - 1 / costs.workers) ** number
        wait_s = new_frac * costs.render_s / costs.workers - costs.step_s / reads_per_step
        total_s += min(scenes, reads - number * scenes) * max(0, wait_s)
    return total_s


def _list_validated_steps(config: RunConfig, first: int, last: int) -> Iterator[int]:
    every = config.validate_every
    yield from range(first + every - first % every, last, every)
    yield from (cycle.end for cycle in config.optim.cycles if first < cycle.end < last)
    yield last


def schedule(durations_s: Sequence[float], slots: int) -> float:
    """Return the time after which all jobs have ended, if each takes the first slot that becomes free."""
    ends_s = [0.0] * slots
    for duration_s in durations_s:
        heapq.heapreplace(ends_s, ends_s[0] + duration_s)
    return max(ends_s)
