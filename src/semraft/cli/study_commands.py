"""The commands `semraft study run`, `semraft study status` and `semraft study list`."""

import fnmatch
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import chain
from json import dumps
from pathlib import Path
from typing import Annotated

import tyro
from tyro.conf import Positional

from semraft.analysis.study_file import STUDY
from semraft.cli.listings import All, Entry, print_groups
from semraft.cli.metavars import plain_metavars
from semraft.cli.options import Json, print_table, run_config
from semraft.compat.stored_runs import study_as_begun, with_begun_variants
from semraft.config import RunConfig
from semraft.config.data import DataConfig, parse_roots
from semraft.config.purpose import purpose_of
from semraft.config.superseded import announce_successor
from semraft.plugins.registry import active_plugins, use_plugins
from semraft.studies.lock import lock_study
from semraft.studies.study import START, Study, load_study, override, started_variants
from semraft.system.quoting import split_command


@dataclass(frozen=True, kw_only=True, slots=True)
class RunOptions:
    """Run the missing runs of a study, then write its summary.json and report.html.

    Any option of `semraft train` can be added. It applies to every run, and must not be one of the settings
    that distinguish the variants.
    """

    study: Positional[str]
    """A name that `semraft study list` shows, or a Python file that defines `study = Study(...)`."""
    out: str = ""
    """Output folder of the study. Default: studies/NAME."""
    jobs: int | None = None
    """Number of runs to train in parallel. Default: one per GPU, or as many as the CPU cores allow."""
    only: Annotated[str, tyro.conf.arg(metavar="NAMES")] = ""
    """Comma-separated names or patterns of the variants to run, such as `base,semantic-*`. Default: all
    variants that are not optional."""
    first_seed: bool = False
    """Run the first seed of each variant and write a report before running the other seeds."""
    ray: Annotated[str, tyro.conf.arg(metavar="ADDRESS")] = ""
    """Address of a Ray cluster that shares the study's folder, or `auto` for this machine's cluster."""
    launcher: Annotated[str, tyro.conf.arg(metavar="COMMAND")] = ""
    """Command that starts each run as several processes, such as torchrun or srun (docs/how-to/slurm.md)."""


def run(arguments: Sequence[str]) -> int:
    """Train each variant of a study with each seed, and write a report."""
    options, overrides = tyro.cli(
        RunOptions,
        args=list(arguments),
        prog="semraft study run",
        return_unknown_args=True,
        registry=plain_metavars(),
    )
    from semraft.experiments.catalog import STUDIES
    from semraft.studies.runner import resolve_plugins

    found = STUDIES.get(options.study) or load_study(Path(options.study))
    folder = Path(options.out or f"studies/{found.name}")
    if options.study in STUDIES and started_variants(folder):
        found = with_begun_variants(found, folder, options.only)
    compares_iterations = len({(c.num_updates, c.validation_updates) for c in found.variants.values()}) > 1
    fixed = ("num_updates", "validation_updates") if compares_iterations else ()
    with use_plugins(found.plugins):  # An option may name an architecture that a plugin defines.
        study = override(
            found, lambda config: run_config(config, overrides, f"study run {found.name}", fixed)
        )
        if active_plugins():
            study = study_as_begun(study, folder)
    announce_successor(f"the study {study.name}", study.superseded_by, study.variants.values())
    failed = _run(resolve_plugins(study, folder), folder, options)
    if study.next_command and not failed:
        print(f"next: {study.next_command}")
    return 1 if failed else 0


def _run(study: Study, folder: Path, options: RunOptions, is_start: bool = False) -> dict[str, str]:
    """Run a study and any study that it starts from, and return the error message of each failed run."""
    from semraft.studies import runner

    try:
        launcher = split_command(options.launcher)
    except ValueError as error:
        raise ValueError(f"--launcher {options.launcher}: {str(error).lower()}") from None
    study = override(study, _with_architecture)
    usual = [name for name in study.variants if name not in study.optional]
    patterns = options.only.split(",") if options.only else usual
    wanted = {name: fnmatch.filter(study.variants, name) for name in patterns}
    if unknown := [name for name, found in wanted.items() if not found]:
        raise ValueError(f"--only {unknown[0]}: the variants are {', '.join(study.variants)}")
    if study.start and set(study.continuing).isdisjoint(chain(*wanted.values())):
        _store_starts(study, folder)
    elif study.start:
        for variant in chain(*wanted.values()):  # Check first: the start study may train for days.
            _require_roots(variant, study.variants[variant].data)
        if failed := _run(study.start, folder / START, replace(options, only="*"), is_start=True):
            return failed
    variants = set(chain(*wanted.values()))
    with lock_study(folder, variants):
        jobs = runner.prepare(study, folder, variants)
        jobs = [*runner.prepare_initial(study, jobs), *jobs]
        engine = runner.engine(study, jobs=options.jobs, ray=options.ray, launcher=launcher)
        print(f"Study {study.name}: {study.question or study.about}", file=sys.stderr)
        failed = {}
        first = [job for job in jobs if job.seed == study.seeds[0]]
        for part in (first, jobs) if options.first_seed else (jobs,):
            failed = runner.run_jobs(part, study.base, engine)
            text = runner.report(folder, study)
            # A start shows only the path of its report, so that the command prints one answer.
            print(text.rpartition("\n")[2] if is_start else text)
    for name, why in failed.items():
        print(f"! {name} failed: {why} ({(folder / name).parent / 'jobs' / Path(name).name}.log)")
    return failed


def _store_starts(study: Study, folder: Path) -> None:
    """Write the settings of a study's starts without running them, so that the stored study is complete."""
    from semraft.studies import runner

    if study.start:
        runner.prepare(study.start, folder / START, ())
        _store_starts(study.start, folder / START)


def _with_architecture(config: RunConfig) -> RunConfig:
    """Resolve the architecture from the weights. This also downloads and validates them once for all runs."""
    if config.model.arch != "auto" or config.model.weights == START:
        return config
    from semraft.models.weights import resolve_arch

    return replace(config, model=resolve_arch(config.model))


def _require_roots(variant: str, data: DataConfig) -> None:
    """Raise a ValueError if a variant trains on a dataset whose folder is not given."""
    from semraft.data import needs_root

    for name, root in parse_roots(data.root, data.training_sets).items():
        if root is None and needs_root(name):
            raise ValueError(f"{variant} trains on {name}: pass --data.root {name}=FOLDER")


def status(folders: Positional[tuple[Path, ...]] = (), /, json: Json = False) -> None:
    """Show the progress of each run of a study.

    Args:
        folders: Study folders. Default: all studies in studies/.
    """
    from semraft.studies.runner import states

    found = {
        str(folder): states(folder)
        for folder in folders or sorted(path.parent for path in Path("studies").glob(f"*/{STUDY}"))
    }
    if json:
        print(dumps(found, indent=2))
        return
    if not found:
        print("no studies in studies/: `semraft study run NAME` starts one")
    for folder, rows in found.items():
        done = sum(row["state"] == "done" for row in rows.values())
        print(f"{folder}: {done} of {len(rows)} runs done")
        width = max(map(len, rows))
        for name, row in rows.items():
            steps = f"{row['step']:>7} of {row['steps']} steps"
            print(f"  {name:{width}}  {row['state']:8} {steps}  {row['said']}".rstrip())


def shipped(json: Json = False, all: All = False) -> None:
    """List the built-in studies, grouped by purpose."""
    from semraft.analysis.conclusion import counted
    from semraft.experiments.catalog import SMOKE, STUDIES
    from semraft.experiments.original import ORIGINAL_STUDIES

    rows = {
        name: {
            "about": study.about,
            "question": study.question,
            "metric": study.metric,
            "smoke": name == SMOKE,
            "base": study.base,
            "variants": list(study.variants),
            "seeds": list(study.seeds),
            "runs": (len(study.variants) - len(study.optional)) * len(study.seeds),
            "steps": max(config.optim.steps for config in study.variants.values()),
            "optional": list(study.optional),
            "superseded_by": study.superseded_by,
        }
        for name, study in STUDIES.items()
    }
    described = {
        name: Entry(
            purpose_of(study.variants[study.base], study.experiment),
            f"{study.about} ({len(study.variants) - len(study.optional)} variants x "
            f"{counted(len(study.seeds), 'seed')})",
            study.superseded_by,
        )
        for name, study in STUDIES.items()
    }
    if json:
        print_table(rows, json)
    else:
        advice = "The original study needs --data.root, and at full size --weights, such as raft-things."
        print_groups(described, [study.name for study in ORIGINAL_STUDIES], all, advice)
