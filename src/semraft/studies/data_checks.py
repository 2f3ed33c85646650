"""Checks of a study against its data, before any run starts or resumes.

Data that this process cannot open is left to the runs, because they may see other disks. A study on this
machine is refused if none of its data opens, unless it is finished and names the folders that it has read.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from semraft.config import DataConfig, RunConfig, load_config
from semraft.config.per_dataset import parse_roots
from semraft.data import needs_root
from semraft.data.checks.zeros import refuse_unknown_zeros
from semraft.data.incomplete import describe_incomplete
from semraft.evaluation.availability import unavailable_on
from semraft.evaluation.validate import Validation
from semraft.plugins.records import require_parts
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import CONFIG, ENVIRONMENT, has_results
from semraft.runs.schema import Environment, RequiredRoles
from semraft.runs.study_layout import StudyInputs, scenes_of
from semraft.sample import FlowDataset
from semraft.storage.records import read_json
from semraft.studies.inputs import OtherData
from semraft.studies.job import Job
from semraft.studies.plan import jobs_of
from semraft.studies.preflight import started_jobs
from semraft.studies.study import Study
from semraft.system.notices import option, warn
from semraft.training import run_data
from semraft.training.checks.validation_pairs import name_training_splits, refuse_trained_pairs
from semraft.training.head_training import adapt_to_heads
from semraft.training.records.data_changes import find_changes, find_lost_scores
from semraft.training.records.refused_files import read_refused_files
from semraft.training.records.release import (
    describe_other_release,
    release_of_run,
    release_of_study,
    selected_other_pairs,
    validated_on_training_pairs,
)
from semraft.training.required_roles import join_roles, recorded_roles, required_by


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class _Data:
    training: list[FlowDataset]
    validation: Validation
    left_out: list[str]


def check_data(
    study: Study, folder: Path, unfinished: Sequence[Job], is_local: bool = False, is_start: bool = False
) -> StudyInputs:
    """Check that the unfinished jobs can train, and warn if the deciding metric cannot be measured.

    Raises:
        ValueError: A variant names a class or needs a field that the data lacks, or has no validation set.
        OtherData: The data differs from what a run has read.
    """
    started = {}
    for job in started_jobs(jobs_of(study, folder)):
        with suppress(FileNotFoundError):  # Another command is starting the run again.
            started[job] = read_json(job.run / ENVIRONMENT, Environment)
    new = dict.fromkeys(job.variant for job in unfinished if not has_results(job.run))
    release = release_of_study(folder)
    if unfinished and (notice := describe_other_release(release)):
        warn(notice)
    with use_plugins(study.plugins):
        of_runs = [recorded_roles(record, study.variants[job.variant]) for job, record in started.items()]
        required = join_roles([*of_runs, *(required_by(study.variants[variant]) for variant in new)])
        has_begun = any(has_results(job.run) for job in started)
        # Another study's variant may need a plugin that this one lacks. Its data is compared after the start.
        started = {job: record for job, record in started.items() if _has_parts(study.variants[job.variant])}
        needs_one = is_local and (bool(unfinished) or any(_find_earlier_root(study, job) for job in started))
        opened = _open_variants(study, [*started, *unfinished], required, scenes_of(folder), needs_one)
        if not validated_on_training_pairs(release):
            opened = _separate_validation(study, opened, new)
        changes = _find_changes(study, started, opened, unfinished)
        if new:
            _require_same_samples(study, opened)
        for variant in new:
            config = study.variants[variant]
            if variant in opened:
                try:
                    run_data.check_training_data(config, opened[variant].training)
                except ValueError as error:
                    raise ValueError(f"variant {variant}: {error}") from error
        if not is_start:  # A start only provides weights.
            _check_validation(study, new, opened, has_begun)
        reasons: set[str] = set()
        incomplete: set[str] = set()
        for data in {opened[variant] for variant in new if variant in opened}:
            reasons.update(unavailable_on(study.metric, data.validation).values())
            for dataset in (*data.training, *(dataset for dataset, _ in data.validation.values())):
                refuse_unknown_zeros(dataset)
                incomplete.update(describe_incomplete(dataset))
    for line in sorted(incomplete):
        warn(line)
    for reason in sorted(reasons):
        warn(f"the study's metric {reason}. The overall EPE will decide there")
    return StudyInputs(required=required, changes=changes)


def _find_earlier_root(study: Study, job: Job) -> str:
    """Return the `data.root` of a started run if the study names another one, or else an empty string."""
    earlier = load_config(job.run / CONFIG).data.root
    return "" if study.variants[job.variant].data.root in ("", earlier) else earlier


def _has_parts(config: RunConfig) -> bool:
    try:
        require_parts(config)
    except ValueError:
        return False
    return True


def _open_variants(
    study: Study, jobs: Sequence[Job], required: RequiredRoles, scenes: Path, needs_one: bool
) -> dict[str, _Data]:
    """Open the data of the jobs' variants. Variants with the same settings share it."""
    keys = {job.variant: study.variants[job.variant].data for job in jobs}
    opened = {config: _open(config, required, scenes) for config in dict.fromkeys(keys.values())}
    errors = [error for error in opened.values() if isinstance(error, Exception)]
    if needs_one and errors and len(errors) == len(opened):
        raise errors[0]
    return {variant: data for variant, key in keys.items() if isinstance(data := opened[key], _Data)}


def _open(config: DataConfig, required: RequiredRoles, scenes: Path) -> _Data | Exception:
    try:
        training, _ = run_data.training_data(config, required, scenes)
        validation, left_out = run_data.validation_data(config, required, scenes)
    except (ValueError, OSError) as error:
        return error
    return _Data(training=training, validation=validation, left_out=left_out)


def _separate_validation(study: Study, opened: dict[str, _Data], new: Collection[str]) -> dict[str, _Data]:
    """Name the splits as the runs do, and refuse training pairs in the validation of the `new` variants."""
    separated: dict[_Data, _Data] = {}
    for variant, data in opened.items():
        config = study.variants[variant].data
        separated.setdefault(data, replace(data, validation=name_training_splits(config, data.validation)))
    for config, data in {study.variants[name].data: opened[name] for name in new if name in opened}.items():
        refuse_trained_pairs(config, data.training, separated[data].validation)
    return {variant: separated[data] for variant, data in opened.items()}


def _find_changes(
    study: Study, started: Mapping[Job, Environment], opened: dict[str, _Data], unfinished: Sequence[Job]
) -> list[str]:
    """Warn of the changes of the data with which the study can continue, and return them."""
    refused = {path: file for job in started for path, file in read_refused_files(job.run).items()}
    checked = []
    changes: list[str] = []
    for job, environment in started.items():
        config = study.variants[job.variant]
        recorded = environment.get("data", {})
        key = recorded, required_by(config)
        if job.variant not in opened or key in checked:
            continue
        checked.append(key)
        data = opened[job.variant]
        training = adapt_to_heads(config, data.training)
        # A new run would record the corrupt files, and could then not be compared with the others.
        only_resumes = all(has_results(job.run) for job in unfinished)
        allows_corrupt = config.data.damaged == "skip" and only_resumes
        for change in find_changes(recorded, training, data.validation, refused, allows_corrupt, config):
            if not selected_other_pairs(release_of_run(job.run)):
                root = _find_earlier_root(study, job)
                remedy = f"use its {option('data.root', root)}" if root else "restore its files"
                raise OtherData(
                    f"{job.run} used different data: {change}; {remedy}, choose another {option('out')} for "
                    "the new data"
                )
            changes.append(f"{change}; the results belong to the earlier data")
        changes += find_lost_scores(recorded, data.validation, config)
    changes = list(dict.fromkeys(changes))
    for change in changes:
        warn(change)
    return changes


def _require_same_samples(study: Study, opened: dict[str, _Data]) -> None:
    """Raise a ValueError if the heads of two variants make them train on different parts of a dataset."""
    first: dict[tuple[str, ...], tuple[str, set[str]]] = {}
    for variant, data in opened.items():
        try:
            adapted = adapt_to_heads(study.variants[variant], data.training)
        except ValueError:  # `check_training_data` reports it.
            continue
        for whole, part in zip(data.training, adapted, strict=True):
            ids = {pair.id for pair in part.pairs}
            other, its_ids = first.setdefault(
                (whole.name, *(pair.id for pair in whole.pairs)), (variant, ids)
            )
            if unshared := ids ^ its_ids:
                are_stills = {pair.is_still for pair in whole.pairs if pair.id in unshared}
                kinds = sorted("still images" if still else "pairs without labels" for still in are_stills)
                raise ValueError(
                    f"{other} and {variant} would train on {len(its_ids)} and {len(ids)} samples of "
                    f"{whole.name}, because only one of them learns from {' or '.join(kinds)}: remove these "
                    "from the dataset, or train the same parts of the network in both variants"
                )


def _check_validation(study: Study, new: Collection[str], opened: dict[str, _Data], has_begun: bool) -> None:
    """Refuse a new study that lacks the roots of all its validation sets, and warn of any other gap."""
    warnings: set[str] = set()
    for variant in new:
        config = study.variants[variant].data
        try:
            data = opened.get(variant)
            validation, left_out = (
                (data.validation, data.left_out) if data else run_data.validation_data(config)
            )
        except ValueError, OSError:  # The runs may see other disks.
            continue
        if validation or config.validate_on_train:
            warnings.update(f"the runs will not be validated on {line}" for line in left_out)
            continue
        cause = "; ".join(left_out) or f"{option('data.validation')} is empty"
        if left_out and not has_begun:
            raise ValueError(f"variant {variant} has no validation set, so it would get no score: {cause}")
        warnings.add(f"runs without a validation set get no score: {cause}")
    for warning in sorted(warnings):
        warn(warning)


def require_roots(variant: str, data: DataConfig) -> None:
    """Raise a ValueError if a variant trains on a dataset whose folder is not given."""
    for name, root in parse_roots(data.root, data.training_sets).items():
        if root is None and needs_root(name):
            raise ValueError(f"{variant} trains on {name}: pass {option('data.root', f'{name}=FOLDER')}")
