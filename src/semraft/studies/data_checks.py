"""Checks of a study against its data, before any run starts or resumes.

Data that this process cannot open is left to the runs, because they may see other disks. Only a study that
has to train on this machine is refused if none of its data opens.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from semraft.config import DataConfig
from semraft.config.data import parse_roots
from semraft.data import needs_root
from semraft.evaluation.availability import unavailable_on
from semraft.evaluation.validate import Validation
from semraft.notices import option, warn
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import ENVIRONMENT, has_results
from semraft.runs.schema import Environment
from semraft.sample import FlowDataset
from semraft.storage.records import read_json
from semraft.studies.job import Job
from semraft.studies.plan import jobs_of
from semraft.studies.preflight import started_jobs
from semraft.studies.study import Study
from semraft.training import run_data
from semraft.training.data_fingerprints import find_changes
from semraft.training.head_training import adapt_to_heads
from semraft.training.refused_files import read_refused_files
from semraft.training.release import ReleaseRules, rules_of_study


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class _Data:
    training: list[FlowDataset]
    validation: Validation


def check_data(study: Study, folder: Path, unfinished: Sequence[Job], is_local: bool = False) -> None:
    """Check that the unfinished jobs can train, and warn if the deciding metric cannot be measured.

    Raises:
        ValueError: A variant names a class or needs a field that the data lacks, or the data has changed
            since a run of the study began.
    """
    started = started_jobs(jobs_of(study, folder))
    new = dict.fromkeys(job.variant for job in unfinished if not has_results(job.run))
    rules = rules_of_study(folder)
    with use_plugins(study.plugins):
        opened = _open_variants(
            study, [*started, *unfinished], rules, needs_one=is_local and bool(unfinished)
        )
        _require_unchanged(study, started, opened, has_new_runs=bool(new))
        for variant in new:
            config = study.variants[variant]
            if variant in opened:
                try:
                    run_data.check_training_data(config, opened[variant].training)
                except ValueError as error:
                    raise ValueError(f"variant {variant}: {error}") from error
        reasons: set[str] = set()
        for data in {opened[variant] for variant in new if variant in opened}:
            reasons.update(unavailable_on(study.metric, data.validation).values())
    for reason in sorted(reasons):
        warn(f"the study's metric {reason}. The overall EPE will decide there")


def _open_variants(
    study: Study, jobs: Sequence[Job], rules: ReleaseRules, needs_one: bool
) -> dict[str, _Data]:
    """Open the data of the jobs' variants. Variants with the same settings share it."""
    keys = {job.variant: study.variants[job.variant].data for job in jobs}
    opened = {config: _open(config, rules) for config in dict.fromkeys(keys.values())}
    errors = [error for error in opened.values() if isinstance(error, Exception)]
    if needs_one and errors and len(errors) == len(opened):
        raise errors[0]
    return {variant: data for variant, key in keys.items() if isinstance(data := opened[key], _Data)}


def _open(config: DataConfig, rules: ReleaseRules) -> _Data | Exception:
    try:
        training, _ = run_data.training_data(config, rules.shares_frames, rules.compares_names)
        validation, _ = run_data.validation_data(config)
    except (ValueError, OSError) as error:
        return error
    return _Data(
        training=[run_data.with_rules(one, rules) for one in training],
        validation={
            split: (run_data.with_rules(one, rules), draw) for split, (one, draw) in validation.items()
        },
    )


def _require_unchanged(
    study: Study, started: Sequence[Job], opened: dict[str, _Data], has_new_runs: bool
) -> None:
    refused = {path: file for job in started for path, file in read_refused_files(job.run).items()}
    checked = []
    for job in started:
        config = study.variants[job.variant]
        try:
            recorded = read_json(job.run / ENVIRONMENT, Environment).get("data", {})
        except FileNotFoundError:  # Another command is starting the run again.
            continue
        if job.variant not in opened or recorded in checked:
            continue
        checked.append(recorded)
        data = opened[job.variant]
        training = adapt_to_heads(config, data.training)
        # A new run would record the corrupt files, and could then not be compared with the others.
        allows_corrupt = config.data.damaged == "skip" and not has_new_runs
        for change in find_changes(recorded, training, data.validation, refused, allows_corrupt):
            raise ValueError(
                f"{job.run} used different data: {change}; restore its files, or choose another "
                f"{option('out')} to train all runs on the new data"
            )


def require_roots(variant: str, data: DataConfig) -> None:
    """Raise a ValueError if a variant trains on a dataset whose folder is not given."""
    for name, root in parse_roots(data.root, data.training_sets).items():
        if root is None and needs_root(name):
            raise ValueError(f"{variant} trains on {name}: pass {option('data.root', f'{name}=FOLDER')}")
