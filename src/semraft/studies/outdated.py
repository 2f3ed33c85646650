"""What `semraft study run` does with the runs that have trained with other code than the present one."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from semraft.config import load_config
from semraft.plugins.loading import registries
from semraft.plugins.records import parts_of, plugin_files, recorded_plugins
from semraft.plugins.registry import use_plugins
from semraft.results.analysis.summary import SUMMARY
from semraft.runs.code import find_outdated
from semraft.runs.cut_files import is_readable
from semraft.runs.directory import CONFIG, has_results
from semraft.runs.study_layout import EARLIER, RUNS, START, parse_run_name, read_inputs, run_name, variant_of
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.storage.output_tree import OutputExists
from semraft.storage.paths import is_same_path
from semraft.storage.user_code import KINDS
from semraft.studies.job import Job, if_idle
from semraft.studies.stored_study import started_runs
from semraft.studies.study import Study
from semraft.system.files import move_file, remove_file
from semraft.system.notices import inform, join_some, option


def find_plugin_files(study: Study) -> dict[str, Path]:
    """Return the file of each part of the plugins of a study and of its starts."""
    with use_plugins(study.plugins):
        files = plugin_files()
    return (find_plugin_files(study.start) if study.start else {}) | files


def require_distinct_parts(study: Study, folder: Path, retrain: bool) -> None:
    """Refuse a term, a dataset or a network that shares its name with other code in another file.

    A folder knows one file for each name. A study may only replace the code of its own variants, on request.
    """
    earlier = {part: folder / file for part, file in read_inputs(folder).get("plugins", {}).items()}
    files = find_plugin_files(study)
    _require_same_origins(study, folder, files)
    for part, file in files.items():
        if part not in earlier or not earlier[part].is_file() or is_same_path(file, earlier[part]):
            continue
        runs = find_outdated(folder, earlier | {part: file}).keys() - find_outdated(folder, earlier).keys()
        names = sorted(set(map(variant_of, runs)))
        defined = [name for name in names if any(name in each.variants for each in study.with_starts)]
        if names and not (defined == names and (retrain or ACCEPTS_EDITS.get())):
            renamed = f"it and {join_some(defined, 3)} new names" if defined else "it a new name"
            raise OutputExists(
                f"the {part} in {file} has other code than the one in {earlier[part].resolve()}, with which "
                f"{folder} has trained {join_some(names, 3)}: give {renamed}, choose another {option('out')}"
            )


def _require_same_origins(study: Study, folder: Path, files: Mapping[str, Path]) -> None:
    """Refuse a built-in part that a plugin replaces only in a stored run, or only in the study."""
    needed = {part for config in study.used_variants.values() for part in parts_of(config)}
    for variant, seed in started_runs(folder):
        run = folder / RUNS / run_name(variant, seed)
        if not (has_results(run) and is_readable(run)):
            continue
        recorded = {part: plugin["name"] for plugin in recorded_plugins(run) for part in plugin["parts"]}
        for kind, name in sorted(needed.intersection(parts_of(load_config(run / CONFIG)))):
            part = f"{KINDS[kind]} {name}"
            if (part in files) != (part in recorded) and name in registries()[kind]:
                remedy = "give the plugin's one a new name" if part in files else "pass that plugin again"
                raise OutputExists(
                    f"{run} was trained with the {part} of {recorded.get(part, 'semraft')}, not of "
                    f"{files.get(part, 'semraft')}: {remedy}, choose another {option('out')}"
                )
    if study.start:
        _require_same_origins(study.start, folder / START, files)


def has_other_code(study: Study, folder: Path, variant: str) -> bool:
    """Return whether a stored variant has an outdated run, which the user does not accept."""
    if ACCEPTS_EDITS.get():
        return False
    return variant in map(variant_of, find_outdated(folder, find_plugin_files(study)))


def find_affected_runs(
    study: Study, folder: Path, variants: set[str], retrain: bool
) -> dict[Path, list[str]]:
    """Return the outdated runs that a command for these variants must deal with, and their changed files."""
    everywhere = find_outdated(folder, find_plugin_files(study))
    needs_start = not variants.isdisjoint(study.continuing)
    # The definition of an ignored variant may be gone, so that no command could select it.
    affected = {*variants, *study._ignored}
    if retrain and needs_start and any(run.is_relative_to(folder / START) for run in everywhere):
        affected.update(study.continuing)  # They could not tell afterwards that their start was replaced.
    return {
        run: changed
        for run, changed in everywhere.items()
        if (needs_start if run.is_relative_to(folder / START) else variant_of(run) in affected)
    }


@contextmanager
def holding(runs: Collection[Path]) -> Iterator[list[Job]]:
    """Yield the jobs of some runs, which nobody can start meanwhile. Raise a ValueError if one is running."""
    names = ((run.parents[1], *parse_run_name(run)) for run in runs)
    jobs = [Job(study=study, variant=variant, seed=int(seed), steps=0) for study, variant, seed in names]
    with ExitStack() as locks:
        for job in jobs:
            if not locks.enter_context(if_idle(job)):
                raise ValueError(f"{job.run} is still training with the earlier code: stop it first")
        yield jobs


def set_aside(runs: Collection[Path], folder: Path) -> None:
    """Move runs and the study's report into a new subfolder of EARLIER, so that the runs train again."""
    place = next(path for number in count(1) if not (path := folder / EARLIER / str(number)).exists())
    with holding(runs) as jobs:
        for path in filter(Path.exists, (*runs, folder / SUMMARY, folder / "report.html")):
            target = place / path.relative_to(folder)
            target.parent.mkdir(parents=True, exist_ok=True)
            move_file(path, target)
        for job in jobs:
            remove_file(job.attempt)
    inform(f"moved the outdated runs and their report to {place}")
