"""Run a study: check it, train its start and its unfinished runs, and write its report.

What remains to do is derived only from the run directories, so a study can be resumed after any interruption.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from semraft.config.dataset_options import warn_of_unused_options
from semraft.config.loss_warmup import describe_untested_terms, without_loss_warmup
from semraft.results.analysis.summary import SUMMARY, NothingToCompare
from semraft.results.report.report import write_report
from semraft.runs.code import accept_changes, describe_outdated
from semraft.runs.directory import CONFIG, ENVIRONMENT, has_results
from semraft.runs.study_layout import JOBS, RUNS, START, StudyInputs, scenes_of, variant_of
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
from semraft.studies.preview import Stage, describe_plan, find_stages
from semraft.studies.progress import run_jobs
from semraft.studies.stored_study import started_variants
from semraft.studies.study import Study, select_variants, without_variants
from semraft.studies.weights import copied_weights, require_same_weights, with_stored_spelling
from semraft.system.engine.tasks import Engine
from semraft.system.notices import collect_warnings, inform, join_some, option, warn
from semraft.training.records.resuming import restore_last_checkpoint

if TYPE_CHECKING:
    from semraft.studies.scenes import Rendering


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
    accept_weights: bool = False
    command: str = ""
    """The command that continues the study, without the options that select variants or place the runs."""

    @property
    def is_local(self) -> bool:
        """Whether the runs train on this machine."""
        return not (self.launcher or self.ray)

    def for_start(self) -> Execution:
        """Return how the study's start is run, which is always in full."""
        return replace(self, only=["*"], extend=None, stop_after=None)


class Request(NamedTuple):
    """A command's study, as far as it follows from the weights and the folder."""

    requested_study: Study
    study: Study
    """The study with the folder's names of equal weights."""
    folder: Path
    execution: Execution
    copies: dict[str, str]
    """The file to read for each of those names."""
    variants: set[str]
    stop_after: int | None
    is_start: bool

    @property
    def needs_start(self) -> bool:
        """Whether a selected variant continues the study's start."""
        return not self.variants.isdisjoint(self.study.continuing)


def run_study(study: Study, folder: Path, execution: Execution, is_start: bool = False) -> dict[str, str]:
    """Run a study and any study that it starts from, and return the error message of each failed run."""
    request = resolve_request(study, folder, execution, is_start)
    with collect_warnings() as announced, _reporting_changes(request):
        request = _settle_outdated_runs(request)
        extensions, inputs = check_request(request)
    stages, rendering = plan_work(request, extensions)
    with lock_study(folder, request.variants, study_gpus(request.study)), _reporting_changes(request):
        jobs = _store_request(request, extensions, inputs)
        _print_plan(stages)
        _update_scenes(request, rendering)
        if failed := _run_start(request):
            return failed
        jobs = _complete_jobs(request, jobs)
        failed = _train(request, jobs, extensions, announced)
        _print_report(request)
    _print_failures(failed, folder)
    return failed


def resolve_request(study: Study, folder: Path, execution: Execution, is_start: bool = False) -> Request:
    """Resolve the weights and the selection of a command, and check its options."""
    requested_study = _with_architectures(study)
    study = _with_stored_spellings(requested_study, folder)
    variants = select_variants(study, execution.only)
    require_valid_options(execution.jobs, execution.ray, execution.launcher)
    stop_after = check_pause(study, folder, variants, execution.stop_after, execution.extend)
    require_output_folder(folder)
    copies = copied_weights(requested_study, study)
    return Request(requested_study, study, folder, execution, copies, variants, stop_after, is_start)


def plan_work(
    request: Request, extensions: Sequence[int], outdated: Collection[Path] = ()
) -> tuple[list[Stage], Rendering]:
    """Return the runs to train and the scenes to render. The outermost study plans for its starts too."""
    from semraft.studies.scenes import plan_rendering, require_disk_space  # It imports torch.

    stages = []
    if not request.is_start:
        stages = find_stages(
            request.study, request.folder, request.variants, sum(extensions), request.stop_after, outdated
        )
    rendering = plan_rendering(stages)
    require_disk_space(rendering, request.folder)
    return stages, rendering


def _store_request(request: Request, extensions: Sequence[int], inputs: StudyInputs) -> list[Job]:
    jobs = prepare(request.study, request.folder, request.variants, extensions)
    record_pause(request.folder, request.stop_after)
    record_inputs(request.folder, inputs)
    return jobs


def _print_plan(stages: Sequence[Stage]) -> None:
    if stages:
        print(*describe_plan(stages), sep="\n", flush=True)


def _update_scenes(request: Request, rendering: Rendering) -> None:
    from semraft.data.stored_scenes import remove_other_scenes  # They import torch.
    from semraft.studies.scenes import render_scenes

    if not request.is_start:
        configs = (config for study in request.study.with_starts for config in study.variants.values())
        remove_other_scenes(scenes_of(request.folder), {config.data.world for config in configs})
        render_scenes(rendering)


def _run_start(request: Request) -> dict[str, str]:
    """Run the start if it is needed. Otherwise, store only its settings, which complete the stored study."""
    folder = request.folder
    if request.requested_study.start and request.needs_start:
        return run_study(request.requested_study.start, folder / START, request.execution.for_start(), True)
    for start in request.study.with_starts[1:]:
        folder /= START
        prepare(start, folder, ())
    return {}


def _complete_jobs(request: Request, jobs: Sequence[Job]) -> list[Job]:
    """Add the jobs that score the initial weights, and give each job the file to start from."""
    study = request.study
    jobs = [*prepare_initial(study, jobs), *jobs]
    _check_kept_files(jobs)
    files = (request.copies.get(study.weights_of(job.variant, job.seed), "") for job in jobs)
    return [replace(job, _weights_file=file) for job, file in zip(jobs, files, strict=True)]


def _train(
    request: Request, jobs: Sequence[Job], extensions: Sequence[int], announced: Sequence[str]
) -> dict[str, str]:
    """Train the planned steps and then each extension, so that an added run takes the path of the others."""
    study, folder, execution = request.study, request.folder, request.execution

    @cache  # The choice reads the data and may be announced, so it waits until a job needs it.
    def choose_engine() -> Engine:
        return engine(
            study, jobs=execution.jobs, ray=execution.ray, launcher=execution.launcher, folder=folder
        )

    def run(part: Sequence[Job]) -> dict[str, str]:
        return run_jobs(part, study.base, lambda: choose_engine()(), announced)

    inform(f"Study {study.name}: {study.question or study.about}")
    refresh_page(folder)  # The process may be killed before it writes the next page.
    try:
        if request.stop_after:
            return run(paused_jobs(jobs, request.stop_after))
        failed = run(jobs)
        for added in accumulate(extensions):
            healthy = (job for job in jobs if job.steps and job.name not in failed)
            failed |= run([replace(job, steps=job.steps + added) for job in healthy])
        return failed
    except KeyboardInterrupt:
        refresh_page(folder)
        raise


def _print_report(request: Request) -> None:
    record_started_runs(request.folder)
    text = report(request.folder, request.study, request.execution.details, request.execution.overwrite)
    # A start shows only the path of its report, so that the command prints one answer.
    print(text.rpartition("\n")[2] if request.is_start else text)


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


@contextmanager
def _reporting_changes(request: Request) -> Iterator[None]:
    """Let the report of the finished runs name a change that stops the study."""
    try:
        yield
    except InputsChanged as error:
        with suppress(OSError, ValueError):  # The change matters more.
            record_inputs(request.folder, {"changes": [str(error)]})
            report(request.folder, request.study)
        raise


def _settle_outdated_runs(request: Request) -> Request:
    """Set aside, accept or refuse the runs that an edit has outdated, and return what remains to be done."""
    study, folder, execution = request.study, request.folder, request.execution
    outdated = (
        {} if request.is_start else find_affected_runs(study, folder, request.variants, execution.retrain)
    )
    if not outdated:
        return request
    require_same_study(folder, study)
    if execution.retrain:
        set_aside(outdated, folder)
        # A variant that the command does not define leaves the folder with its runs.
        undefined = {variant_of(run) for run in outdated if run.parent == folder / RUNS} & {*study._ignored}
        return request._replace(study=without_variants(study, undefined - started_variants(folder)))
    if ACCEPTS_EDITS.get():
        with holding(outdated):
            for run in outdated:
                accept_changes(run, find_plugin_files(study))
        return request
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


def check_request(request: Request) -> tuple[list[int], StudyInputs]:
    """Check a request before anything is trained, and return the steps of its extensions and its inputs."""
    _, study, folder, execution, copies, variants, _, is_start = request
    if not is_start:
        warn_of_unused_options(
            [config for each in study.with_starts for config in each.used_variants.values()]
        )
    require_same_study(folder, study)
    open_report(folder, execution.overwrite).check(creates_folder=True)
    extensions = plan_extensions(study, folder, execution.extend)
    unfinished = [
        job
        for job in select_jobs(study, jobs_of(study, folder), variants)
        if not is_done(replace(job, steps=job.steps + sum(extensions)))
    ]
    begun = _begun_jobs(study, folder)
    changes = require_same_weights(study, folder, begun, unfinished, copies)
    if unfinished:
        require_hardware(study, execution.ray, execution.launcher)
    from semraft.studies import data_checks, network_checks  # They import torch.

    if study.start:
        require_same_study(folder / START, study.start)
    for job in unfinished if request.needs_start else ():
        data_checks.require_roots(job.variant, study.variants[job.variant].data)
    inputs = data_checks.check_data(study, folder, unfinished, execution.is_local, is_start)
    new = [job for job in unfinished if not has_results(job.run)]
    network_checks.check_networks(study, new, copies, execution.is_local)
    if not execution.accept_weights:
        network_checks.check_initial_weights(study, new, begun, copies)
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
    return replace(with_stored_spelling(study, folder, _begun_jobs(study, folder)), start=start)


def _with_architectures(study: Study) -> Study:
    """Resolve the architectures from the weights. This also downloads them once for all runs."""
    used = {config.model.weights for config in study.used_variants.values()} - {START}
    variants = dict(study.variants)
    for name, config in variants.items():
        if config.model.arch == "auto" and config.model.weights in used:
            from semraft.models.weights import resolve_arch  # It imports torch.

            model = resolve_arch(study.job_config(name, study.requested_seeds(name)[0]).model)
            is_per_seed = name in study.seed_weights
            variants[name] = replace(
                config, model=replace(model, weights=config.model.weights) if is_per_seed else model
            )
    return replace(study, variants=variants, start=study.start and _with_architectures(study.start))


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


def report(folder: Path, study: Study, details: bool = True, overwrite: bool = False) -> str:
    """Write summary.json and report.html for the finished runs, and return the text to print."""
    page = folder.resolve() / "report.html"
    try:
        with open_report(folder, overwrite).writing():
            text = write_report([folder], page, details=details)
    except NothingToCompare as error:
        return f"no report yet on the study {study.name} in {error}"
    return f"{text}\nsummary: {page.with_name(SUMMARY)}\nreport: {page}"
