"""State what a study's command would train, and what that costs on this machine. Nothing is written."""

import math
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

from semraft.runs.code import describe_outdated
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.studies.costs import StageCosts, estimate_stage
from semraft.studies.hardware import choose_slots
from semraft.studies.outdated import find_affected_runs
from semraft.studies.preview import Stage, describe_plan, find_stages
from semraft.studies.runner import Execution, check_request, resolve_request
from semraft.studies.scenes import Rendering, plan_rendering, require_disk_space
from semraft.studies.study import Study
from semraft.system.disks import format_bytes, free_disk_bytes
from semraft.system.engine.bytecode import cache_bytecode
from semraft.system.notices import inform
from semraft.training.progress.run_costs import clock_without_compiling

BUDGET_S = 45.0
"""The time after which no further variant is measured, counted from the start of the command."""


def describe_dry_run(study: Study, folder: Path, execution: Execution) -> Iterator[str]:
    """Yield the lines of a command's plan, and then measure its costs and yield these.

    Raises:
        ValueError: The command would be refused, or a variant fails on the machine that would train it.
    """
    imports_s = time.process_time()  # The command has so far only computed.
    request = resolve_request(study, folder, execution)
    _, study, _, _, copies, variants, stop_after, _ = request
    outdated = find_affected_runs(study, folder, variants, execution.retrain)
    with clock_without_compiling() as clock:
        began_s = clock()
        extensions, _ = check_request(request)
        checks_s = imports_s + clock() - began_s
    if outdated and not (execution.retrain or ACCEPTS_EDITS.get()):
        raise ValueError(describe_outdated(folder, outdated))
    stages = find_stages(
        study, folder, variants, sum(extensions), stop_after, outdated if execution.retrain else ()
    )
    yield from describe_plan(stages)
    stages = [stage for stage in stages if stage.pending]
    if not stages:
        return
    inform("measuring a few steps and validation pairs; the first use on a machine also compiles kernels")
    cache_bytecode()
    rendering = plan_rendering(stages)
    require_disk_space(rendering, folder)
    is_local = not (execution.launcher or execution.ray)
    estimates: list[StageCosts] = []
    with TemporaryDirectory(prefix="semraft-") as scratch:
        for number, stage in enumerate(stages):
            slots = choose_slots(stage.study, execution.jobs if is_local else None, (), stage.folder)
            weights = {name: copies.get(c.model.weights, "") for name, c in stage.study.variants.items()}
            if estimates and estimates[-1].checkpoint:
                weights |= dict.fromkeys(stage.study.continuing, str(estimates[-1].checkpoint))
            budget_s = (BUDGET_S - min(checks_s, BUDGET_S / 3)) / len(stages)
            estimates.append(estimate_stage(stage, slots, weights, Path(scratch, str(number)), budget_s))
    for name, error in (failure for estimate in estimates for failure in estimate.errors.items()):
        if is_local:
            raise ValueError(f"variant {name}: {error}")
        yield f"There is no estimate, because {name} cannot be trained on this machine: {error}"
        return
    yield from _describe_costs(stages, estimates, rendering, checks_s, folder, is_local)


def _describe_costs(
    stages: Sequence[Stage],
    estimates: Sequence[StageCosts],
    rendering: Rendering,
    checks_s: float,
    folder: Path,
    is_local: bool,
) -> Iterator[str]:
    rendering_s = rendering.core_s / rendering.threads
    total_s = checks_s + rendering_s + sum(estimate.total_s for estimate in estimates)
    measured = {name: costs for estimate in estimates for name, costs in estimate.measured.items()}
    devices = ", ".join(sorted({costs.device.partition(":")[0] for costs in measured.values()}))
    parallel = max(estimate.parallel for estimate in estimates)
    in_other_unit = "" if 2 * 3600 <= total_s < 48 * 3600 else f" ({format_duration(total_s)})"
    runs = "1 run" if parallel == 1 else f"{parallel} runs"
    yield f"Time: about {_round(total_s / 3600)} hours{in_other_unit}, with {runs} at a time on {devices}."
    for stage, estimate in zip(stages, estimates, strict=True):
        for name, costs in estimate.measured.items():
            run_s = fmean(estimate.run_s[job] for job in stage.pending if job.variant == name)
            validation_s = costs.validation.sets_s + costs.validation.fixed_pairs_s
            parts = {"run": run_s, "step": costs.steps.step_s, "validation": validation_s}
            times = ", ".join(f"{format_duration(seconds)} per {part}" for part, seconds in parts.items())
            yield f"  {(stage.folder / name).relative_to(folder).as_posix()}: {times}"
    if rendering.scenes:
        amounts = f"{format_duration(rendering_s)} and {format_bytes(rendering.disk_bytes)}"
        yield f"  rendering {len(rendering.scenes)} scenes once: {amounts}"
    disk_bytes = rendering.disk_bytes + sum(estimate.disk_bytes for estimate in estimates)
    free_bytes = free_disk_bytes(folder)
    free = f", and {format_bytes(free_bytes)} are free" if math.isfinite(free_bytes) else ""
    yield f"Disk space: about {format_bytes(disk_bytes)}{free}."
    limited = [costs.steps for costs in measured.values() if costs.steps.loader_remedy]
    if slowest := max(limited, key=lambda steps: steps.loading_frac, default=None):
        yield (
            f"The loader is the limit: it takes {100 * slowest.loading_frac:.0f} % of a step's time. "
            f"{slowest.loader_remedy}."
        )
    left_out = ["compiling kernels", "the logs and the report", "runs that fail or roll back"]
    if not is_local:
        left_out.append("the launcher or the cluster, so the time applies only to this machine")
    yield f"Left out: {'; '.join(left_out)}."
    if assumed := [name for estimate in estimates for name in estimate.assumed]:
        yield f"There was no time to measure {', '.join(assumed)}, so each counts as the first variant."
    if any(costs.steps.is_scaled for costs in measured.values()):
        yield "A whole step takes too long to measure here, so its time is scaled from one pair of the batch."
    if any(costs.validation.is_scaled for costs in measured.values()):
        yield "A validation pair takes too long to measure here, so its time is scaled from a training crop."


def format_duration(seconds: float) -> str:
    """Write a time in the largest unit of which it has at least two."""
    for unit, unit_s in (("days", 86400), ("hours", 3600), ("minutes", 60), ("s", 1)):
        if seconds >= 2 * unit_s:
            return f"{_round(seconds / unit_s)} {unit}"
    return f"{1000 * seconds:.0f} ms"


def _round(value: float) -> str:
    """Keep two significant digits, without an exponent."""
    return f"{float(f'{value:.2g}'):f}".rstrip("0").rstrip(".")
