"""State what a study's command would train, and what that costs on this machine. Nothing is written."""

import math
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

from semraft.results.report.report import write_report
from semraft.runs.checkpoints import LAST
from semraft.runs.code import describe_outdated
from semraft.runs.study_layout import START
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.studies.costs import StageCosts, estimate_stage
from semraft.studies.hardware import choose_slots
from semraft.studies.outdated import find_affected_runs
from semraft.studies.preview import Stage, describe_plan
from semraft.studies.runner import Execution, check_request, plan_work, resolve_request
from semraft.studies.scenes import Rendering
from semraft.studies.study import Study
from semraft.studies.trial import TrialFailed
from semraft.system.disks import format_bytes, free_disk_bytes
from semraft.system.engine.bytecode import cache_bytecode
from semraft.system.notices import collect_warnings, inform, warn
from semraft.system.shared_state import recorded_warnings
from semraft.training.progress.trial_run import clock_without_compiling


def describe_dry_run(study: Study, folder: Path, execution: Execution) -> Iterator[str]:
    """Yield the lines of a command's plan, and then measure its costs and yield these.

    Raises:
        ValueError: The command would be refused, or a variant fails on the machine that would train it.
    """
    imports_s = time.process_time()  # The command has so far only computed.
    request = resolve_request(study, folder, execution)
    outdated = find_affected_runs(request.study, folder, request.variants, execution.retrain)
    if outdated and not (execution.retrain or ACCEPTS_EDITS.get()):
        raise ValueError(describe_outdated(folder, outdated))
    with collect_warnings() as announced, clock_without_compiling() as clock:
        began_s = clock()
        extensions, _ = check_request(request)
        stages, rendering = plan_work(request, extensions, outdated if execution.retrain else ())
        for stage in stages[:-1]:
            check_request(resolve_request(stage.study, stage.folder, execution.for_start(), is_start=True))
        checks_s = imports_s + clock() - began_s
    yield from describe_plan(stages)
    if not (stages := [stage for stage in stages if stage.pending]):
        return
    inform("training and validating each variant briefly; the first use on a machine also compiles kernels")
    cache_bytecode()
    estimates: list[StageCosts] = []
    files = dict(request.copies)
    with TemporaryDirectory(prefix="semraft-") as scratch:
        for number, stage in enumerate(stages):
            slots = choose_slots(
                stage.study, execution.jobs if execution.is_local else None, (), stage.folder
            )
            try:
                estimates.append(estimate_stage(stage, slots, files, Path(scratch, str(number))))
            except TrialFailed as error:
                if execution.is_local:
                    raise
                yield f"There is no estimate, because the study cannot be trained on this machine: {error}"
                return
            first_run = Path(scratch, str(number), "0", "0")
            files[START] = str(first_run / LAST)
        report_s = _time_report(first_run)
    _warn_as_the_runs_would(estimates, announced)
    yield from _describe_costs(stages, estimates, rendering, checks_s + report_s, folder)
    if not execution.is_local:
        yield "The time applies only to this machine, without the launcher or the cluster."


def _time_report(run: Path) -> float:
    began_s = time.monotonic()
    with recorded_warnings():
        write_report([run], run.with_suffix(".html"))
    return time.monotonic() - began_s


def _warn_as_the_runs_would(estimates: Sequence[StageCosts], announced: Sequence[str]) -> None:
    names_by_text: dict[str, list[str]] = {}
    for estimate in estimates:
        for name, costs in estimate.measured.items():
            for text in costs.warnings:
                names_by_text.setdefault(text, []).append(name)
    for text, names in names_by_text.items():
        if not any(text in shown for shown in announced):
            warn(f"{', '.join(names)}: {text}")


def _describe_costs(
    stages: Sequence[Stage],
    estimates: Sequence[StageCosts],
    rendering: Rendering,
    command_s: float,
    folder: Path,
) -> Iterator[str]:
    rendering_s = rendering.core_s / rendering.threads
    total_s = command_s + rendering_s + sum(estimate.total_s for estimate in estimates)
    measured = [costs for estimate in estimates for costs in estimate.measured.values()]
    devices = ", ".join(sorted({costs.device for costs in measured}))
    parallel = max(estimate.parallel for estimate in estimates)
    runs = "1 run" if parallel == 1 else f"{parallel} runs"
    yield f"Time: about {format_duration(total_s)}, with {runs} at a time on {devices}."
    for stage, estimate in zip(stages, estimates, strict=True):
        for name, costs in estimate.measured.items():
            run_s = fmean(estimate.run_s[job] for job in stage.pending if job.variant == name)
            parts = {"run": run_s, "step": costs.steps.step_s, "validation": costs.validation.scores_s}
            times = ", ".join(f"{format_duration(seconds)} per {part}" for part, seconds in parts.items())
            yield f"  {(stage.folder / name).relative_to(folder).as_posix()}: {times}"
    if rendering.scenes:
        amounts = f"{format_duration(rendering_s)} and {format_bytes(rendering.disk_bytes)}"
        yield f"  rendering {len(rendering.scenes)} scenes once: {amounts}"
    yield f"  the checks and the report: {format_duration(command_s)}"
    disk_bytes = rendering.disk_bytes + sum(estimate.disk_bytes for estimate in estimates)
    free_bytes = free_disk_bytes(folder)
    free = f", and {format_bytes(free_bytes)} are free" if math.isfinite(free_bytes) else ""
    yield f"Disk space: about {format_bytes(disk_bytes)}{free}."
    limited = [costs.steps for costs in measured if costs.steps.loader_remedy]
    if slowest := max(limited, key=lambda steps: steps.waiting_frac, default=None):
        yield (
            f"The loader is the limit: it takes {100 * slowest.waiting_frac:.0f} % of a step's time. "
            f"{slowest.loader_remedy}."
        )
    yield "Left out: compiling kernels, and runs that fail or roll back."


def format_duration(seconds: float) -> str:
    """Write a time with two significant digits, in the largest unit of which it has at least two."""
    units = (("days", 86400), ("hours", 3600), ("minutes", 60))
    unit, unit_s = next((unit for unit in units if seconds >= 2 * unit[1]), ("s", 1))
    rounded = f"{float(f'{seconds / unit_s:.2g}'):f}".rstrip("0").rstrip(".")
    return f"{rounded} {unit}"
