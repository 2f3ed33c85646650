"""Start or resume one training run from Python."""

import dataclasses
import math
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from semraft.config import RunConfig, changed, load_config, parse_term
from semraft.config.dataset_options import warn_of_unused_options
from semraft.config.recipes import RECIPES
from semraft.config.resumable import RESUMABLE_FIELDS, differing_fields, settings_of, with_settings
from semraft.config.run import dotted_names, origin_of
from semraft.config.values import plain_value
from semraft.models.weights import resolve_arch
from semraft.ops.kernels.backends import cpu_by_default
from semraft.plugins.loading import Plugins
from semraft.plugins.records import recorded_plugins, require_parts
from semraft.plugins.registry import use_plugins
from semraft.plugins.resolution import resolve_config
from semraft.runs.directory import CONFIG, has_results
from semraft.runs.find import own_weights_file, spell_weights
from semraft.runs.request import output_of, read_base
from semraft.storage.identity import accepting_edits
from semraft.storage.output_tree import OutputExists, replace_if_asked
from semraft.storage.paths import PathName, is_same_path, user_path
from semraft.storage.protected import RUN_ENTRIES
from semraft.storage.records import DamagedFile, validate_schema
from semraft.training import loop
from semraft.training.failure import require_success
from semraft.training.faults.altered_recipes import ALTERED_RECIPES
from semraft.training.records.initial_weights import has_started_from
from semraft.training.records.resuming import Resumption, check_initial_weights, extend_run, plan_resumption
from semraft.training.request import RunRequest


@cpu_by_default()
def train(
    recipe_or_config: PathName | RunConfig,
    output: PathName | None = None,
    *,
    plugins: Plugins = (),
    resume: bool = False,
    max_minutes: float = math.inf,
    extend: int = 0,
    peak: float | None = None,
    overwrite: bool = False,
    accept_edits: bool = False,
    **options: Any,
) -> Path:
    """Train one run, as `semraft train` does, and return its folder.

    Args:
        recipe_or_config: A name that `semraft recipes` lists, a `RunConfig`, or the folder of a run whose
            configuration is used.
        output: The folder of the run. Default: runs/RECIPE-seedSEED.
        plugins: Files or modules that define loss terms, datasets or architectures.
        resume: If `output` holds a run with this configuration, continue it from its last checkpoint.
            `train(folder, resume=True)` continues the run in `folder`. The same options may change as with
            `semraft train --resume`.
        max_minutes: Save a checkpoint and raise `OutOfTime` after this many minutes.
        extend: With `resume`, train this many more steps than planned, in a new learning-rate cycle.
        peak: The highest learning rate of that cycle. Default: the previous peak.
        overwrite: Start again if `output` holds a run that is not resumed. It is moved to a hidden subfolder.
        accept_edits: Resume the run although you have edited code that it executes.
        options: Fields of `RunConfig` to change. The fields of a group are given as a dict, so
            `optim={"steps": 100}` is `--optim.steps 100`. Loss terms may be strings, as on the command line.

    Raises:
        ValueError: An option is unknown or invalid, or the configuration, data and folder do not fit.
        TrainingStopped: The training was interrupted, ran out of time or diverged.

    Examples:
        >>> run = semraft.train(
        ...     "world-base",
        ...     "runs/first",
        ...     data={"world": {"size": (64, 96)}, "crop": (64, 96), "validation_pairs": 2, "workers": 0},
        ...     loss={"terms": ["semantic-v1:1,normalize=valid"]},
        ...     optim={"steps": 2, "batch": 1},
        ... )
        step 2: world-val EPE ...
        >>> semraft.load(run / "checkpoints" / "last.pt").arch
        'tiny'
    """
    if not isinstance(extend, int) or extend < 0:
        raise ValueError(f"extend is {extend!r}: expected a number of steps")
    if peak is not None and not (extend and 0 < peak < math.inf):
        raise ValueError(f"peak is {peak!r}: expected a learning rate above 0, together with extend")
    base, source = _base_config(recipe_or_config)
    config = _apply_options(base, options)
    if output is None and resume and source is not None and (source / CONFIG).exists():
        output = source
    run = user_path(output) if output else output_of(config)
    if overwrite:
        request = partial(
            train, recipe_or_config, run, plugins=plugins, resume=resume, max_minutes=max_minutes
        )
        request = partial(request, extend=extend, peak=peak, accept_edits=accept_edits, **options)
        return replace_if_asked(request, run, RUN_ENTRIES, overwrite, [source or "", config.model.weights])
    stated_fields = dotted_names(options)
    with use_plugins(plugins), accepting_edits(accept_edits):
        origin, written = origin_of(base, stated_fields)
        begun = load_config(run / CONFIG) if resume and (run / CONFIG).exists() else None
        began_at_random = begun is not None and not begun.model.weights
        config = resolve_config(origin, config, written, source is not None, began_at_random, begun)
        resumption: Resumption = "restart"
        if resume and (run / CONFIG).exists():
            weights = config.model.weights
            config = _recorded_config(run, config, stated_fields)
            if extend:
                config = extend_run(run, config, extend, peak)
            if source is None or not is_same_path(source, run):  # Otherwise, the call asks for this very run.
                check_initial_weights(run, weights, config.optim.steps)
            resumption = plan_resumption(run, config.optim.steps)
        elif extend:
            raise ValueError("extend needs resume=True and an existing run: for a new run, set optim.steps")
        else:
            warn_of_unused_options([config])
        require_parts(config, recorded_plugins(source or run))
        if resumption != "finished":
            loop.train(RunRequest(config, run, resume=resumption == "continue", max_minutes=max_minutes))
    require_success(run)
    return run


def _base_config(source: PathName | RunConfig) -> tuple[RunConfig, Path | None]:
    """Return the configuration that `train` starts from, and the folder that it was read from, if any."""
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


def _recorded_config(run: Path, wanted: RunConfig, stated_fields: set[str]) -> RunConfig:
    """Return the configuration of a resumed run, after checking that it matches the requested one."""
    recorded = load_config(run / CONFIG)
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
