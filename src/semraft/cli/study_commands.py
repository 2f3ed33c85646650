"""The commands `semraft study run`, `semraft study status` and `semraft study list`."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import tyro
from tyro.conf import FlagCreatePairsOff, Positional

from semraft.cli.listings import All, Entry, print_groups
from semraft.cli.options import Json, apply_options, print_table
from semraft.config.purpose import purpose_of
from semraft.plugins.registry import use_plugins
from semraft.runs.study_layout import START, STUDY
from semraft.storage.output_folder import EARLIER, name_unused_subfolder
from semraft.storage.output_tree import OutputExists, replace_if_asked
from semraft.storage.protected import STUDY_ENTRIES
from semraft.studies.begun_variants import with_begun_variants
from semraft.studies.stored_study import started_variants
from semraft.studies.study import Study, load_study
from semraft.studies.variant_settings import configure_study, skip_loss_warmup
from semraft.system.notices import inform, warn
from semraft.system.quoting import shell_command, split_command

if TYPE_CHECKING:
    from semraft.studies.runner import Execution


@dataclass(frozen=True, kw_only=True, slots=True)
class RunOptions:
    """Run the missing runs of a study, then write its summary.json and report.html.

    Any setting of a run can be added, as `semraft train RECIPE --help` lists them. It applies to every run,
    and must not be one of the settings that distinguish the variants. With `--device cuda:N`, the study uses
    only that GPU.
    """

    study: Positional[Annotated[str, tyro.conf.arg(metavar="STUDY")]]
    """A name that `semraft study list` shows, or a Python file that defines `study = Study(...)`."""
    out: Annotated[str, tyro.conf.arg(metavar="DIR")] = ""
    """Output folder, which may hold another study with the same base. Default: studies/NAME."""
    dry_run: FlagCreatePairsOff[bool] = False
    """Print which runs would be trained, with their time and disk space on this machine. Write nothing."""
    jobs: int | None = None
    """Number of runs to train in parallel. Default: one per GPU, or as many as the cores and memory allow."""
    only: Annotated[str, tyro.conf.arg(metavar="NAMES")] = ""
    """Comma-separated names or patterns of the variants to run, such as `base,semantic-*`. Default: all
    variants that are not optional. `semraft study list --json` lists those of the built-in studies."""
    ray: Annotated[str, tyro.conf.arg(metavar="ADDRESS")] = ""
    """Address of a Ray cluster that shares the study's folder, or `auto` for this machine's cluster."""
    launcher: Annotated[str, tyro.conf.arg(metavar="COMMAND")] = ""
    """Command that starts each run as several processes, such as torchrun or srun (docs/clusters.md)."""
    seeds: tuple[int, ...] = ()
    """The seeds to train. The report keeps the runs of other seeds. Default: the study's seeds."""
    extend: Annotated[int | None, tyro.conf.arg(metavar="STEPS")] = None
    """Train all runs this many steps beyond the plan, in a new learning-rate cycle. Repeating the same number
    adds no further steps."""
    stop_after: Annotated[int | None, tyro.conf.arg(metavar="STEP")] = None
    """Pause every run after the validation of this step, and compare the runs there. The command without this
    option trains the remaining steps."""
    details: bool = False
    """Print the setup, all scores and the statistics of each comparison instead of the short summary."""
    skip_loss_warmup: bool = False
    """Let every loss term act from the first step, for a short trial. A `share` is measured beforehand."""
    retrain: FlagCreatePairsOff[bool] = False
    """Train the variants again whose code you have edited. Their old runs move to the subfolder `earlier`."""
    accept_weights: FlagCreatePairsOff[bool] = False
    """Train although the initial weights contradict the start step or the factor 0.25."""
    overwrite: FlagCreatePairsOff[bool] = False
    """Replace a report that you have changed, or another study, which is moved to .semraft-earlier."""


def run(arguments: Sequence[str]) -> int:
    """Train each variant of a study with each seed, and write a report."""
    options, overrides = tyro.cli(
        RunOptions,
        args=list(arguments),
        prog="semraft study run",
        return_unknown_args=True,
    )
    from semraft.studies.built_in.catalog import STUDIES

    definition = STUDIES.get(options.study) or load_study(Path(options.study))
    folder = Path(options.out or f"studies/{definition.name}")
    # Any value of an option may name a file that the runs read.
    read = [options.study, *(value for word in overrides for value in re.split("[=,]", word))]
    read += [config.model.weights for config in definition.variants.values() if config.model.weights != START]
    request = partial(_run_definition, definition, folder, options, overrides)
    if not (options.dry_run and options.overwrite):
        return replace_if_asked(request, folder, STUDY_ENTRIES, options.overwrite, read)
    try:
        return request()
    except OutputExists:
        inform(f"--overwrite would move the study in {folder} aside, and start again")
        return _run_definition(
            definition, folder / EARLIER / name_unused_subfolder(folder), options, overrides
        )


def _run_definition(definition: Study, folder: Path, options: RunOptions, overrides: list[str]) -> int:
    from semraft.studies.built_in.catalog import STUDIES
    from semraft.studies.join import find_folders_with_base, join_folder
    from semraft.studies.outdated import require_distinct_parts
    from semraft.studies.plan import resolve_plugins
    from semraft.studies.runner import run_study

    if options.study in STUDIES and started_variants(folder):
        definition = with_begun_variants(definition, folder, options.only)
    with_options = partial(apply_options, options=overrides, command=f"study run {definition.name}")
    only = options.only.split(",") if options.only else ()
    with use_plugins(definition.plugins):  # An option may name an architecture that a plugin defines.
        built_in = [config for known in STUDIES.values() for config in known.variants.values()]
        study = configure_study(
            definition, folder, with_options, only, options.study in STUDIES, built_in, options.seeds
        )
        if options.skip_loss_warmup:
            study = skip_loss_warmup(study, folder)
    if any(word.partition("=")[0] == "--seed" for word in overrides):
        warn("--seed has no effect on a study: choose its seeds with --seeds")
    require_distinct_parts(study, folder, options.retrain)
    study = join_folder(study, folder, Path(options.study).name, only, options.seeds)
    for other in [] if options.out else find_folders_with_base(study, folder):
        inform(f"{other} has runs of the same base, which `{shell_command('--out', other)}` would reuse")
    study = resolve_plugins(study)
    execution = _describe_execution(study, folder, options, overrides)
    if options.dry_run:
        from semraft.studies.dry_run import describe_dry_run

        for line in describe_dry_run(study, folder, execution):
            print(line, flush=True)
        return 0
    try:
        failed = run_study(study, folder, execution)
    except KeyboardInterrupt:
        report = shell_command("semraft", "report", folder)
        inform(f"the study is unfinished: the same command resumes it, and `{report}` shows its results")
        raise
    if study.next_command and not failed:
        print(f"next: {study.next_command}")
    return 1 if failed else 0


def _describe_execution(study: Study, folder: Path, options: RunOptions, overrides: list[str]) -> "Execution":
    from semraft.studies.runner import Execution

    try:
        launcher = split_command(options.launcher)
    except ValueError as error:
        raise ValueError(f"--launcher {options.launcher}: {str(error).lower()}") from None
    settings = [*overrides, *["--skip-loss-warmup"] * options.skip_loss_warmup]
    settings += ["--accept-weights"] if options.accept_weights else []
    settings += ["--seeds", *map(str, options.seeds)] if options.seeds else []
    return Execution(
        only=list(study._requested),
        jobs=options.jobs,
        ray=options.ray,
        launcher=launcher,
        extend=options.extend,
        stop_after=options.stop_after,
        details=options.details,
        overwrite=options.overwrite,
        retrain=options.retrain,
        accept_weights=options.accept_weights,
        command=shell_command("semraft", "study", "run", options.study, "--out", folder, *settings),
    )


def status(folders: Positional[tuple[Path, ...]] = (), /, json: Json = False) -> None:
    """Show the progress of each run of a study.

    Args:
        folders: Study folders. Default: all studies in studies/.
    """
    from semraft.studies.status import FINISHED, states

    study_states = {
        str(folder): states(folder)
        for folder in folders or sorted(path.parent for path in Path("studies").glob(f"*/{STUDY}"))
    }
    if json:
        print(dumps(study_states, indent=2))
        return
    if not study_states:
        print("no studies in studies/: `semraft study run NAME` starts one")
    for folder, rows in study_states.items():
        done = sum(row["state"] in FINISHED for row in rows.values())
        print(f"{folder}: {done} of {len(rows)} runs done")
        width = max(map(len, rows), default=0)
        for name, row in rows.items():
            steps = f"{row['step']:>7} of {row['steps']} steps"
            print(f"  {name:{width}}  {row['state']:10} {steps}  {row['said']}".rstrip())


def shipped(json: Json = False, all: All = False) -> None:
    """List the built-in studies, grouped by purpose."""
    from semraft.results.analysis.conclusion import counted
    from semraft.studies.built_in.catalog import SMOKE, STUDIES
    from semraft.studies.built_in.divergence import VIPER_SOFTMAX
    from semraft.studies.built_in.original import ORIGINAL_STUDIES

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
        }
        for name, study in STUDIES.items()
    }
    described = {
        name: Entry(
            purpose_of(study.variants[study.base], study.experiment),
            f"{study.about} ({len(study.variants) - len(study.optional)} variants x "
            f"{counted(len(study.seeds), 'seed')})",
        )
        for name, study in STUDIES.items()
    }
    if json:
        print_table(rows, json)
    else:
        advice = "The original study needs --data.root. At full size, it starts from the weights raft-things."
        print_groups(described, [study.name for study in (*ORIGINAL_STUDIES, VIPER_SOFTMAX)], all, advice)
