"""Run a study: check it, train its start and its unfinished runs, and write its report.

What remains to do is derived only from the run directories, so a study can be resumed after any interruption.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from semraft.config import RunConfig
from semraft.config.dataset_options import warn_of_unused_options
from semraft.config.loss_warmup import describe_untested_terms, without_loss_warmup
from semraft.results.analysis.summary import SUMMARY, NothingToCompare
from semraft.results.report.report import write_report
from semraft.runs.code import accept_changes, describe_outdated
from semraft.runs.directory import CONFIG, ENVIRONMENT, has_results
from semraft.runs.study_layout import JOBS, START, StudyInputs
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.storage.output_places import require_output_folder
from semraft.storage.paths import relative_path
from semraft.studies.folder import open_report, record_started_runs, require_same_study
from semraft.studies.hardware import engine, require_hardware, require_valid_options, study_gpus
from semraft.studies.inputs import InputsChanged, record_inputs
from semraft.studies.job import Job, is_done
from semraft.studies.job_queue import NO_GPU
from semraft.studies.lock import lock_study
from semraft.studies.outdated import find_affected_runs, find_plugin_files, holding, set_aside
from semraft.studies.own_page import refresh_page
from semraft.studies.pause import check_pause, paused_jobs, record_pause
from semraft.studies.plan import jobs_of, plan_extensions, prepare, prepare_initial, select_jobs
from semraft.studies.preview import describe_plan, find_stages
from semraft.studies.progress import run_jobs
from semraft.studies.study import Study, select_variants
from semraft.studies.weights import copied_weights, require_same_weights, with_stored_spelling
from semraft.system.engine.tasks import Engine
from semraft.system.notices import collect_warnings, inform, join_some, option, warn
from semraft.training.records.resuming import restore_last_checkpoint


@dataclass(frozen=True, kw_only=True, slots=True)
class Execution:
    """How a study is run. The options of `semraft study run` describe the fields."""

    only: Sequence[str] = ()
    jobs: int | None = None
    ray: str = ""
    launcher: Sequence[str] = ()
    extend: int | None = None
    stop_after: int | None = None
    details: bool = False
    overwrite: bool = False
    retrain: bool = False
    command: str = ""
    """The command that continues the study, without the options that select variants or place the runs."""


class Request(NamedTuple):
    """A command's study, as far as it follows from the weights and the folder."""

    requested_study: Study
    study: Study
    """The study with the folder's names of equal weights."""
    copies: dict[str, str]
    """The file to read for each of those names."""
    variants: set[str]
    stop_after: int | None


def resolve_request(study: Study, folder: Path, execution: Execution) -> Request:
    """Resolve the weights and the selection of a command, and check its options."""
    requested_study = _with_architectures(study)
    study = _with_stored_spellings(requested_study, folder)
    variants = select_variants(study, execution.only)
    require_valid_options(execution.jobs, execution.ray, execution.launcher)
    stop_after = check_pause(study, folder, variants, execution.stop_after, execution.extend)
    require_output_folder(folder)
    return Request(requested_study, study, copied_weights(requested_study, study), variants, stop_after)


def run_study(study: Study, folder: Path, execution: Execution, is_start: bool = False) -> dict[str, str]:
    """Run a study and any study that it starts from, and return the error message of each failed run."""
    requested_study, study, copies, variants, stop_after = resolve_request(study, folder, execution)
    # The choice reads the data and may be announced, so it waits until a job needs it.
    choose_engine: Callable[[], Engine] = cache(
        partial(
            engine, study, jobs=execution.jobs, ray=execution.ray, launcher=execution.launcher, folder=folder
        )
    )
    with collect_warnings() as announced, _reporting_changes(study, folder):
        if not is_start:
            _require_present_code(study, folder, variants, execution)
        extensions, inputs = check_request(study, folder, variants, execution, copies, is_start)
    from semraft.studies import scenes  # It imports torch.

    # The outermost study also plans and renders for its start.
    stages = [] if is_start else find_stages(study, folder, variants, sum(extensions), stop_after)
    rendering = scenes.plan_rendering(stages)
    scenes.require_disk_space(rendering, folder)
    with lock_study(folder, variants, study_gpus(study)), _reporting_changes(study, folder):
        jobs = prepare(study, folder, variants, extensions)
        record_pause(folder, stop_after)
        record_inputs(folder, inputs)
        if stages:
            print(*describe_plan(stages), sep="\n", flush=True)
        scenes.render_scenes(rendering)
        if requested_study.start and not variants.isdisjoint(study.continuing):
            start_execution = replace(execution, only=["*"], extend=None, stop_after=None)
            if failed := run_study(requested_study.start, folder / START, start_execution, True):
                return failed
        else:
            _store_starts(study, folder)
        jobs = [*prepare_initial(study, jobs), *jobs]
        files = {name: copies.get(config.model.weights, "") for name, config in study.variants.items()}
        jobs = [replace(job, _weights_file=files[job.variant]) for job in jobs]
        _check_kept_files(jobs)
        inform(f"Study {study.name}: {study.question or study.about}")

        def run(part: Sequence[Job]) -> dict[str, str]:
            return run_jobs(part, study.base, lambda: choose_engine()(), announced)

        refresh_page(folder)  # The process may be killed before it writes the next page.
        try:
            failed = (
                run(paused_jobs(jobs, stop_after))
                if stop_after
                else _run_with_extensions(jobs, extensions, run)
            )
        except KeyboardInterrupt:
            refresh_page(folder)
            raise
        record_started_runs(folder)
        text = report(folder, study, execution.details, execution.overwrite)
        # A start shows only the path of its report, so that the command prints one answer.
        print(text.rpartition("\n")[2] if is_start else text)
    _print_failures(failed, folder)
    return failed


def _print_failures(failed: dict[str, str], folder: Path) -> None:
    for name, why in failed.items():
        if why != NO_GPU:
            log = (folder / name).parent / JOBS / f"{Path(name).name}.log"
            print(f"! {name} failed: {why}" + (f" ({log})" if log.exists() else ""))
    if names := [name for name, why in failed.items() if why == NO_GPU]:
        print(
            f"! {join_some(names, 3)} failed: {NO_GPU}. Correct the fault that is named above and repeat the "
            f"command, or pass {option('device', 'cpu')}"
        )


def _all_variants(study: Study) -> list[RunConfig]:
    return [*study.used_variants.values(), *(_all_variants(study.start) if study.start else [])]


@contextmanager
def _reporting_changes(study: Study, folder: Path) -> Iterator[None]:
    """Let the report of the finished runs name a change that stops the study."""
    try:
        yield
    except InputsChanged as error:
        with suppress(OSError, ValueError):  # The change matters more.
            record_inputs(folder, {"changes": [str(error)]})
            report(folder, study)
        raise


def _require_present_code(study: Study, folder: Path, variants: set[str], execution: Execution) -> None:
    """Train again, accept or reject the runs of these variants that an edit has outdated."""
    outdated = find_affected_runs(study, folder, variants, execution.retrain)
    if not outdated:
        return
    require_same_study(folder, study)
    if execution.retrain:
        return set_aside(outdated, folder)
    if ACCEPTS_EDITS.get():
        with holding(outdated):
            for run in outdated:
                accept_changes(run, find_plugin_files(study))
        return
    with suppress(OSError, ValueError):  # The study may be read-only.
        record_inputs(folder, {"plugins": _relative_files(study, folder), "command": execution.command})
        report(folder, study)
    raise ValueError(describe_outdated(folder, outdated))


def _relative_files(study: Study, folder: Path) -> dict[str, str]:
    """Return the value of `StudyInputs.plugins`, which stays right if the whole project is copied."""
    return {part: relative_path(file, folder.resolve()) for part, file in find_plugin_files(study).items()}


def _warn_of_untested_terms(study: Study, variants: set[str], added_steps: int) -> None:
    by_warning: dict[str, list[str]] = {}
    for name in sorted(variants):
        config = study.variants[name]
        advice = "train longer"
        if without_loss_warmup(config) != config:
            advice += f", or begin the study with {option('skip_loss_warmup')}"
        for text in describe_untested_terms(config.loss.terms, config.optim.steps + added_steps):
            by_warning.setdefault(f"{text}: {advice}", []).append(name)
    for text, names in by_warning.items():
        warn(f"{', '.join(names)}: {text}")


def check_request(
    study: Study,
    folder: Path,
    variants: set[str],
    execution: Execution,
    copies: dict[str, str],
    is_start: bool,
) -> tuple[list[int], StudyInputs]:
    """Check a request before anything is trained, and return the steps of its extensions and its inputs."""
    if not is_start:
        warn_of_unused_options(_all_variants(study))
    require_same_study(folder, study)
    open_report(folder, execution.overwrite).check(creates_folder=True)
    extensions = plan_extensions(study, folder, execution.extend)
    unfinished = [
        job
        for job in select_jobs(study, jobs_of(study, folder), variants)
        if not is_done(replace(job, steps=job.steps + sum(extensions)))
    ]
    changes = require_same_weights(study, folder, _begun_jobs(study, folder), unfinished, copies)
    if unfinished:
        require_hardware(study, execution.ray, execution.launcher)
    from semraft.studies import data_checks, network_checks  # They import torch.

    if study.start:
        require_same_study(folder / START, study.start)
    for job in () if variants.isdisjoint(study.continuing) else unfinished:
        data_checks.require_roots(job.variant, study.variants[job.variant].data)
    is_local = not (execution.launcher or execution.ray)
    inputs = data_checks.check_data(study, folder, unfinished, is_local, is_start)
    new = dict.fromkeys(job.variant for job in unfinished if not has_results(job.run))
    network_checks.check_networks(study, new, copies, is_local)
    _warn_of_untested_terms(study, {job.variant for job in unfinished}, sum(extensions))
    inputs["changes"] += changes
    inputs["plugins"] = _relative_files(study, folder)
    inputs["command"] = "" if is_start else execution.command
    inputs["weights"] = {file: name for name, file in copies.items()}
    return extensions, inputs


def _begun_jobs(study: Study, folder: Path) -> list[Job]:
    return [job for job in jobs_of(study, folder) if (job.run / CONFIG).exists() or has_results(job.run)]


def _with_stored_spellings(study: Study, folder: Path) -> Study:
    start = study.start and _with_stored_spellings(study.start, folder / START)
    return replace(with_stored_spelling(study, _begun_jobs(study, folder)), start=start)


def _with_architectures(study: Study) -> Study:
    """Resolve the architectures from the weights. This also downloads them once for all runs."""
    used = {config.model.weights for config in study.used_variants.values()} - {START}
    variants = dict(study.variants)
    for name, config in variants.items():
        if config.model.arch == "auto" and config.model.weights in used:
            from semraft.models.weights import resolve_arch  # It imports torch.

            variants[name] = replace(config, model=resolve_arch(config.model))
    return replace(study, variants=variants, start=study.start and _with_architectures(study.start))


def _store_starts(study: Study, folder: Path) -> None:
    """Write the settings of a study's starts without running them, so that the stored study is complete."""
    if study.start:
        prepare(study.start, folder / START, ())
        _store_starts(study.start, folder / START)


def _check_kept_files(jobs: Sequence[Job]) -> None:
    """Restore the weights that a new run starts from, and name the runs that lack a file of the report."""
    for job in jobs:
        if has_results(job.run):
            for name in (CONFIG, ENVIRONMENT):
                if not (job.run / name).exists():
                    warn(
                        f"{job.run} has no {name}, so the report leaves it out: restore that file, or move "
                        "the folder away to train the run again"
                    )
        elif job.start and has_results(job.start.parents[1]):
            restore_last_checkpoint(job.start.parents[1])


def _run_with_extensions(
    jobs: Sequence[Job], extensions: Sequence[int], run: Callable[[Sequence[Job]], dict[str, str]]
) -> dict[str, str]:
    """Train the planned steps and then each extension, so that an added run takes the path of the others."""
    failed = run(jobs)
    for added in accumulate(extensions):
        longer = [
            replace(job, steps=job.steps + added) for job in jobs if job.steps and job.name not in failed
        ]
        failed |= run(longer)
    return failed


def report(folder: Path, study: Study, details: bool = True, overwrite: bool = False) -> str:
    """Write summary.json and report.html for the finished runs, and return the text to print."""
    page = folder.resolve() / "report.html"
    try:
        with open_report(folder, overwrite).writing():
            text = write_report([folder], page, details=details)
    except NothingToCompare as error:
        return f"no report yet on the study {study.name} in {error}"
    return f"{text}\nsummary: {page.with_name(SUMMARY)}\nreport: {page}"
