"""Training, evaluation and datasets for Python callers. The package exports these functions."""

import dataclasses
import math
import os
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, Literal

import torch
from torch import nn

from semraft import data
from semraft.compat.stored_runs import as_begun, with_begun_weighting
from semraft.config import (
    KernelChoice,
    RunConfig,
    ShapesConfig,
    WorldConfig,
    changed,
    load_config,
    parse_term,
)
from semraft.config.data import IdTable, ScoredClasses, Split
from semraft.config.label_models import ObjectOptions
from semraft.config.recipes import RECIPES
from semraft.config.resumable import RESUMABLE_FIELDS, with_settings
from semraft.config.run import flat
from semraft.config.superseded import announce_successor
from semraft.config.values import plain_value
from semraft.data.checks.requirements import refuse_doubtful_table
from semraft.data.torch_data import Transform, with_transform
from semraft.evaluation import evaluate_command
from semraft.evaluation.baselines import BASELINES
from semraft.evaluation.score_files import ScoreFiles
from semraft.inference.settings import Finish, NamedStart
from semraft.models.kernel_choice import use_kernels
from semraft.models.weights import resolve_arch
from semraft.notices import warn
from semraft.plugins.loading import Plugins
from semraft.plugins.own_weights import select_own_weights
from semraft.plugins.records import recorded_plugins, require_parts
from semraft.plugins.registry import use_plugins
from semraft.plugins.resolution import resolve_config
from semraft.runs.directory import CONFIG
from semraft.runs.find import spell_weights
from semraft.runs.request import output_of, read_base
from semraft.sample import FlowDataset
from semraft.storage.paths import PathName, expand_home, is_same_path, optional_path, user_path
from semraft.storage.records import DamagedFile, validate_schema
from semraft.studies.experiments.faults import altered_training
from semraft.studies.experiments.faults.altered_recipes import ALTERED_RECIPES
from semraft.studies.study import differing_fields, settings_of
from semraft.training import loop
from semraft.training.release import rules_of_run
from semraft.training.resuming import Resumption, check_initial_weights, extend_run, plan_resumption

Method = nn.Module | PathName


def train(
    recipe_or_config: PathName | RunConfig,
    output: PathName | None = None,
    *,
    plugins: Plugins = (),
    resume: bool = False,
    max_minutes: float = math.inf,
    extend: int = 0,
    peak: float | None = None,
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
    recipe = RECIPES.get(recipe_or_config) if isinstance(recipe_or_config, str) else None
    if not resume:
        announce_successor(f"the recipe {base.recipe}", recipe.superseded_by if recipe else "", [config])
    if output is None and resume and source is not None and (source / CONFIG).exists():
        output = source
    run = user_path(output) if output else output_of(config)
    given = _given_fields(options)
    with use_plugins(plugins):
        if isinstance(recipe_or_config, RunConfig) and "model" not in options:
            base = config = select_own_weights(config, config)  # Its settings are meant for its network.
        config = resolve_config(base, config, given, is_stored=source is not None)
        resumption: Resumption = "restart"
        if resume and (run / CONFIG).exists():
            config = _recorded_config(run, config, given)
            if extend:
                config = extend_run(run, config, extend, peak)
            if source is None or not is_same_path(source, run):  # Otherwise, the call asks for this very run.
                check_initial_weights(run, config)
            resumption = plan_resumption(run, config.optim.steps)
        elif extend:
            raise ValueError("extend needs resume=True and an existing run: for a new run, set optim.steps")
        require_parts(config, recorded_plugins(source or run))
        if resumption != "finished":
            train_run = altered_training.train if config.altered else loop.train
            train_run(config, run, resumption == "continue", max_minutes)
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


def _given_fields(options: Mapping[str, Any]) -> set[str]:
    """Return the dotted names of the fields that options set. A whole `LossConfig` sets all of its own."""
    parts = {
        name: dataclasses.asdict(value)
        for name, value in options.items()
        if dataclasses.is_dataclass(value) and not isinstance(value, type)
    }
    return set(flat({**options, **parts}))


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


def _recorded_config(run: Path, wanted: RunConfig, given: set[str]) -> RunConfig:
    """Return the configuration of a resumed run, after checking that it matches the requested one."""
    recorded = load_config(run / CONFIG)
    if is_same_path(wanted.model.weights, recorded.model.weights):
        wanted = changed(wanted, model={"weights": recorded.model.weights})
    wanted = dataclasses.replace(wanted, model=resolve_arch(wanted.model))
    # The default of a field does not undo the choice that the run has recorded.
    defaults = settings_of(RunConfig())
    values = settings_of(wanted)
    chosen = {
        name: values[name] for name in RESUMABLE_FIELDS if name in given or values[name] != defaults[name]
    }
    recorded = with_settings(recorded, chosen)
    wanted = with_begun_weighting(wanted, recorded, rules_of_run(run, resume=True))
    asked, found = settings_of(as_begun(wanted, recorded)), settings_of(recorded)
    for name in [*differing_fields(asked, found), "seed"]:
        # A run records what "auto" resolved to.
        if name not in RESUMABLE_FIELDS and asked[name] not in ("auto", found[name]):
            raise ValueError(
                f"{run} was started with {name} {found[name]}, not {asked[name]}: resume it with the same "
                "options, or choose another output"
            )
    return recorded


def open_dataset(
    name: str,
    root: PathName | None = None,
    split: str = "train",
    *,
    transform: Transform | None = None,
    size: tuple[int, int] | None = None,
    label_table: IdTable | None = None,
    plugins: Plugins = (),
) -> FlowDataset:
    """Open a split of a dataset. The result has a length, yields `FlowSample`s, and works in a DataLoader.

    Pairs with a missing or empty file are left out with a warning, and are listed in `problems`.

    Args:
        name: A name that `semraft datasets` lists.
        root: The folder of the dataset. The synthetic datasets `world` and `shapes` need none.
        split: "train" or "val". CamVid also has "test".
        transform: A function that is applied to every sample, such as `Augment`.
        size: Height and width of the images of `world` or `shapes`.
        label_table: The table of the ids in the label files, if it is not the dataset's usual one.
        plugins: Files or modules that define further datasets.

    Raises:
        ValueError: The name or split is unknown, or `root` holds no usable pair.

    Examples:
        >>> dataset = semraft.open_dataset("world", split="val", size=(64, 96))
        >>> batch = next(iter(torch.utils.data.DataLoader(dataset, batch_size=2)))
        >>> batch.image1.shape, batch.labels1.shape
        (torch.Size([2, 3, 64, 96]), torch.Size([2, 64, 96]))
    """
    if size is not None and name not in data.MADE:
        raise ValueError(f"size applies only to {' and '.join(data.MADE)}: use transform=Augment(crop)")
    sized: dict[str, Any] = {} if size is None else {"size": tuple(size)}
    with use_plugins(plugins):
        dataset = data.open_dataset(
            name, root, split, WorldConfig(**sized), ShapesConfig(**sized), label_table
        )
    if label_table is None:
        refuse_doubtful_table(dataset)
    if dataset.problems:
        first = dataset.problems[0]
        warn(
            f"{name} {split}: {len(dataset.problems)} files cannot be used and their pairs are left out, for "
            f"example {first.path} ({first.kind})"
        )
    return dataset if transform is None else with_transform(dataset, transform)


def evaluate(
    model: Method | Sequence[Method] | Mapping[str, Method] | None,
    dataset: FlowDataset | str,
    *,
    root: PathName | None = None,
    pairs: int | None = None,
    num_updates: int | None = None,
    precision: str = "as-validated",
    start: NamedStart = "as-validated",
    finish: Finish = "as-validated",
    objects: PathName = "",
    fast: bool = False,
    damaged: Literal["refuse", "skip"] = "refuse",
    plugins: Plugins = (),
    progress: bool = False,
    split: Split = "val",
    held_out: PathName = "",
    missing: Literal["skip", "refuse"] = "skip",
    label_table: IdTable | None = None,
    size: tuple[int, int] | None = None,
    photographs: bool = False,
    flow: PathName | None = None,
    arch: str = "",
    max_side: int | None = None,
    object_options: ObjectOptions | None = None,
    device: str | torch.device = "auto",
    kernels: KernelChoice = "auto",
    json: PathName = "",
    per_sample: PathName = "",
    classes: ScoredClasses = "auto",
) -> Any:
    """Score networks, classical methods or flow files on a dataset, as `semraft evaluate` does.

    Networks that are scored together get the same settings. Where the settings stored with their weights
    differ, they start from zero, are not post-processed, and run the fewest iterations of their architecture.

    Args:
        model: A module as for `predict`, which runs on its own device; weights as for `load`; or one of the
            baselines "zero", "constant", "farneback" and "dis". A list or a dict of these is scored on the
            same pairs. None scores only `flow`.
        dataset: A dataset from `open_dataset`, or the name of a dataset.
        root: The folder of a dataset that is given by name.
        pairs: Score a fixed random subset of this many pairs. Default: all pairs.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: "float32", "bfloat16" or "float16". Default: the precision stored with the weights.
        start: The initial flow, as for `predict`.
        finish: The post-processing, as for `predict`.
        objects: The objects for the finish "rigid": "dataset" for the dataset's labels, "detect", "decoder"
            for the network's own classes, or a folder of label images. By default no labels are used.
        fast: Use the fast pipeline, as for `predict`.
        damaged: Whether a corrupt pair raises an error ("refuse") or is listed in `skipped` ("skip").
        plugins: Files or modules that define the architecture or the dataset.
        progress: Show a progress bar.
        split: The split of a dataset that is given by name.
        held_out: Score the pairs that a training run held out. Pass the value of its `data.split`.
        missing: Whether a pair with a missing file is listed in `skipped` ("skip") or raises an error.
        label_table: The table of the ids in the label files, if it is not the dataset's usual one.
        size: Height and width of the scenes of "world" or "shapes".
        photographs: Render the scenes of "world" with the blur, noise and exposure of a camera.
        flow: A folder of flow files that are named after the first frames. They are refined only with
            `finish` or `objects`.
        arch: The plugin's architecture that a file of a plain state dict belongs to.
        max_side: The working resolution of the networks, as for `predict`.
        object_options: How the objects are read or detected.
        device: The device for weights that are given by name or file, and for the detector.
        kernels: "plain" computes the correlation with PyTorch's operations.
        json: Write all metrics to this file.
        per_sample: Write one row per pair to this CSV file.
        classes: The classes on which a decoder is scored. "auto" matches its classes with the dataset's
            classes, and "common" converts both to the twelve common classes.

    Returns:
        An `Evaluation`, whose `metrics` holds the pooled scores, such as "epe" in pixels and "fl" in percent,
        and whose `per_sample` holds one dict for each pair. For a list or a dict, or for a model together
        with `flow`, a dict of them by name.

    Raises:
        ValueError: An argument is invalid, or no pair could be scored.
        DamagedFile: A pair cannot be read and `damaged` is "refuse".

    Examples:
        >>> dataset = semraft.open_dataset("world", split="val", size=(64, 96))
        >>> result = semraft.evaluate(semraft.load(), dataset, pairs=2, num_updates=4, finish="none")
        >>> len(result.per_sample), result.metrics["epe"] < 3
        (2, True)
    """
    if not isinstance(dataset, str | FlowDataset):
        raise ValueError(
            f"dataset: expected a name or the result of open_dataset, got {type(dataset).__name__}"
        )
    if not isinstance(dataset, str) and (size or photographs or split != "val"):
        raise ValueError("split, size and photographs apply only to a dataset that is given by name")
    if not isinstance(dataset, str) and label_table not in (None, dataset.label_table):
        warn("label_table has no effect on a dataset that is already open: pass it to open_dataset")
    files = ScoreFiles(expand_home(json), expand_home(per_sample))
    world, shapes = evaluate_command.synthetic_configs(dataset, size, photographs)
    is_several = isinstance(model, list | tuple | Mapping)
    with use_plugins(plugins), use_kernels(kernels) if kernels == "plain" else nullcontext():
        results = evaluate_command.score(
            _name_methods(model),
            dataset,
            root=optional_path(root),
            flow=optional_path(flow),
            objects=expand_home(objects),
            device=str(device),
            split=split,
            pairs=pairs,
            num_updates=num_updates,
            precision=precision,
            damaged=damaged,
            missing=missing,
            held_out=os.fspath(held_out),
            label_table=label_table,
            start=start,
            finish=finish,
            world=world,
            shapes=shapes,
            fast=fast,
            object_options=object_options,
            arch=arch,
            max_side=max_side,
            progress=progress,
            classes=classes,
            files=files,
        )
    first = next(iter(results.values()))
    if first.skipped and isinstance(dataset, str):
        warn(f"{dataset}: {len(first.skipped)} pairs are left out, such as {first.skipped[0].path}")
    files.write(results)
    return results if is_several or len(results) > 1 else first


def _name_methods(given: Any) -> dict[str, Any]:
    """Name each of one or several methods. Modules are named by their position."""
    if not isinstance(given, Mapping):
        listed = given if isinstance(given, list | tuple) else [] if given is None else [given]
        given = {
            os.fspath(one) if isinstance(one, str | os.PathLike) else f"model{number}": one
            for number, one in enumerate(listed)
        }
    return {
        name: spell_weights(one, BASELINES) if isinstance(one, str | os.PathLike) else one
        for name, one in given.items()
    }
