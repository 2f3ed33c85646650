"""The run that a recipe or a folder, and the options of a command or a program, ask for.

This module imports torch only to read weights, which keeps the printing of a configuration fast.
"""

import dataclasses
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config import RunConfig, changed, load_config, parse_term, with_seed
from semraft.config.changes import dotted_names, origin_of
from semraft.config.dataset_options import warn_of_unused_options
from semraft.config.recipes import RECIPES
from semraft.config.resumable import RESUMABLE_FIELDS, differing_fields, settings_of, with_settings
from semraft.config.values import plain_value
from semraft.plugins.resolution import resolve_config
from semraft.runs.directory import CONFIG, has_results
from semraft.runs.find import own_weights_file, spell_weights
from semraft.runs.request import output_of, read_base
from semraft.runs.study_layout import study_of
from semraft.storage.output_tree import OutputExists
from semraft.storage.paths import PathName, expand_home, is_same_path, user_path
from semraft.storage.records import DamagedFile, validate_schema
from semraft.system.notices import option, switch
from semraft.training.faults.altered_recipes import ALTERED_RECIPES
from semraft.training.records.resuming import check_initial_weights, extend_run


class RequestedRun(NamedTuple):
    """A run as it was asked for, before its options are resolved."""

    base: RunConfig
    source: Path | None
    """The folder that `base` was read from."""
    config: RunConfig
    """`base` with the options."""
    stated_fields: set[str]
    run: Path

    @property
    def inputs(self) -> list[PathName]:
        """What the run reads, which must not be moved aside with an earlier output."""
        weights = with_seed(self.config, self.config.seed).model.weights
        return [self.source or "", expand_home(weights), *re.split("[=,]", self.config.data.root)]


def is_main_process() -> bool:
    """Return whether this process speaks for a run, which is known before the processes have joined."""
    return os.environ.get("RANK", "0") == "0"


def read_request(
    recipe_or_config: PathName | RunConfig, output: PathName | None, resume: bool, options: Mapping[str, Any]
) -> RequestedRun:
    """Apply options to a recipe or a stored configuration, and find the run's folder."""
    base, source = read_recipe(recipe_or_config)
    config = _apply_options(base, {**options, "output": output} if output else options)
    run = output_of(config)
    if resume and not output and source is not None and (source / CONFIG).exists():
        run = source
    return RequestedRun(base, source, config, dotted_names(options), run)


def resolve_request(asked: RequestedRun, is_begun: bool, extend: int, peak: float | None) -> RunConfig:
    """Return the configuration to train with. A begun run keeps its own, apart from what may change.

    Raises:
        OutputExists: The begun run has other settings.
    """
    base, source, config, stated_fields, run = asked
    if extend and not is_begun:
        raise ValueError(
            f"{option('extend')} needs {switch('resume')} and an existing run: for a new run, set "
            f"{option('optim.steps')}"
        )
    begun = load_config(run / CONFIG) if is_begun else None
    is_same_run = source is not None and is_begun and is_same_path(source, run)
    if begun and is_same_run and stated_fields.issubset(RESUMABLE_FIELDS):
        config = dataclasses.replace(config, output=begun.output)
        return extend_run(run, config, extend, peak) if extend else config
    origin, written = origin_of(base, stated_fields)
    began_at_random = begun is not None and not begun.model.weights
    config = resolve_config(origin, config, written, source is not None, began_at_random, begun)
    config = with_seed(config, config.seed)
    if begun is None:
        if is_main_process() and not study_of(run):  # A study compares the options with all of its runs.
            warn_of_unused_options([config])
        return config
    resumed = _resumed_config(run, begun, config, stated_fields)
    if extend:
        resumed = extend_run(run, resumed, extend, peak)
    if not is_same_run:
        check_initial_weights(run, config.model.weights, resumed.optim.steps)
    return resumed


def read_recipe(source: PathName | RunConfig) -> tuple[RunConfig, Path | None]:
    """Return the configuration that options change, and the folder that it was read from, if any."""
    if isinstance(source, RunConfig):
        return source, None
    if isinstance(source, str) and (recipe := (RECIPES | ALTERED_RECIPES).get(source)):
        return recipe.config, None
    if not user_path(source).exists():
        raise ValueError(
            f"recipe_or_config: {os.fspath(source)!r} is neither a recipe (see `semraft recipes`) nor a run"
        )
    return read_base(user_path(source))


def _apply_options(config: RunConfig, options: Mapping[str, Any]) -> RunConfig:
    """Change fields of a configuration, with the checks that apply to a config.json."""

    def merge(old: Any, new: Any, name: str) -> Any:
        if isinstance(new, Mapping) and isinstance(old, dict):
            if unknown := [key for key in new if key not in old]:
                raise ValueError(
                    f"{name or 'train'} has no option {unknown[0]!r}: choose from {', '.join(old)}"
                )
            return old | {
                key: merge(old[key], value, f"{name}.{key}".lstrip(".")) for key, value in new.items()
            }
        if name == "loss.terms":
            terms = [new] if isinstance(new, str) else new
            return [merge(None, parse_term(term) if isinstance(term, str) else term, "") for term in terms]
        if dataclasses.is_dataclass(new) and not isinstance(new, type):
            return dataclasses.asdict(new)
        if name == "model.weights" and isinstance(new, os.PathLike):
            return spell_weights(new)
        return plain_value(new, old)

    try:
        return validate_schema(Path(), merge(dataclasses.asdict(config), options, ""), RunConfig)
    except DamagedFile as error:
        raise ValueError(f"invalid option: {error.reason.replace('$.', '')}") from None


def _resumed_config(run: Path, recorded: RunConfig, wanted: RunConfig, stated_fields: set[str]) -> RunConfig:
    """Return the configuration of a resumed run, after checking that it matches the requested one."""
    from semraft.models.weights import resolve_arch
    from semraft.training.records.initial_weights import has_started_from

    wanted = dataclasses.replace(wanted, model=resolve_arch(wanted.model))
    # A run without results starts again, and reads the file that it has recorded.
    file = own_weights_file(wanted.model.weights) if has_results(run) else None
    if is_same_path(wanted.model.weights, recorded.model.weights) or (file and has_started_from(run, file)):
        wanted = changed(wanted, model={"weights": recorded.model.weights})
    # The default of a field does not undo the choice that the run has recorded.
    defaults = settings_of(RunConfig())
    values = settings_of(wanted)
    chosen = {
        name: values[name]
        for name in RESUMABLE_FIELDS
        if name in stated_fields or values[name] != defaults[name]
    }
    recorded = with_settings(recorded, chosen)
    asked, stored = settings_of(wanted), settings_of(recorded)
    for name in [*differing_fields(asked, stored), "seed"]:
        # A run records what "auto" resolved to.
        if name not in RESUMABLE_FIELDS and asked[name] not in ("auto", stored[name]):
            change = f"{run} was started with {name} {stored[name]}, not {asked[name]}"
            raise OutputExists(f"{change}: resume it with the same options, choose another output")
    return recorded
