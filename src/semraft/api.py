"""Training, evaluation and datasets for Python callers. The package exports these functions."""

import dataclasses
import math
import os
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

from torch import nn

from semraft import data, runtime
from semraft.config import RunConfig, ShapesConfig, WorldConfig, load_config, parse_term
from semraft.config.data import IdTable
from semraft.config.recipes import RECIPES
from semraft.data.checks.requirements import refuse_doubtful_table, require_labels
from semraft.data.loader import validation_draw
from semraft.data.torch_data import Transform, with_transform
from semraft.evaluation import evaluate as scoring
from semraft.evaluation.baselines import BASELINES, baseline
from semraft.evaluation.evaluate import Evaluation, Predict
from semraft.evaluation.evaluate_command import draw_seeds_of, score_network
from semraft.evaluation.geometry import open_sample_objects, score_other_method
from semraft.evaluation.training_overlap import training_overlap
from semraft.experiments.faults import altered_training
from semraft.experiments.faults.altered_recipes import ALTERED_RECIPES
from semraft.inference.loading import load
from semraft.inference.settings import Finish, NamedStart, require_one_of
from semraft.models.custom import as_network
from semraft.models.weights import resolve_arch
from semraft.plugins.loading import Plugins
from semraft.plugins.recipe_terms import skip_raft_terms
from semraft.plugins.records import recorded_plugins, require_parts
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import CHECKPOINTS, CONFIG
from semraft.sample import FlowDataset
from semraft.storage.records import DamagedFile, validate_schema
from semraft.studies.study import differing_fields, settings_of
from semraft.training import loop

PathName = str | os.PathLike[str]


def train(
    recipe_or_config: PathName | RunConfig,
    output: PathName | None = None,
    *,
    plugins: Plugins = (),
    resume: bool = False,
    max_minutes: float = math.inf,
    **options: Any,
) -> Path:
    """Train one run, as `semraft train` does, and return its folder.

    Args:
        recipe_or_config: A name that `semraft recipes` lists, a `RunConfig`, or the folder of a run whose
            configuration is used.
        output: The folder of the run. Default: runs/RECIPE-seedSEED.
        plugins: Files or modules that define loss terms, datasets or architectures.
        resume: If `output` holds a run with this configuration, continue it from its last checkpoint.
            `train(folder, resume=True)` continues the run in `folder`.
        max_minutes: Save a checkpoint and raise `OutOfTime` after this many minutes.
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
        ...     loss={"terms": ["semantic-v1:0.5"]},
        ...     optim={"steps": 2, "batch": 1},
        ... )
        step 2: world-val EPE ...
        >>> semraft.load(run / "checkpoints" / "last.pt").arch
        'tiny'
    """
    base, source = _base_config(recipe_or_config)
    if isinstance(model := options.get("model"), Mapping) and model.get("weights"):
        options["model"] = {"arch": "auto", **model}  # The recipe's architecture applies to random weights.
    config = _apply_options(base, options)
    if output is None and resume and source is not None:
        output = source
    run = Path(output or config.output or f"runs/{config.recipe}-seed{config.seed}").expanduser()
    with use_plugins(plugins):
        config = dataclasses.replace(config, model=resolve_arch(config.model))
        if isinstance(loss := options.get("loss", {}), Mapping) and "terms" not in loss:
            config = skip_raft_terms(base, config)
        if resume and (run / CONFIG).exists():
            config = _recorded_config(run, config)
        require_parts(config, recorded_plugins(source or run))
        train_run = altered_training.train if config.altered else loop.train
        train_run(config, run, resume and (run / CHECKPOINTS / "last.pt").exists(), max_minutes)
    return run


def _base_config(source: PathName | RunConfig) -> tuple[RunConfig, Path | None]:
    """Return the configuration that `train` starts from, and the folder that it was read from, if any."""
    if isinstance(source, RunConfig):
        return source, None
    if isinstance(source, str) and (recipe := (RECIPES | ALTERED_RECIPES).get(source)):
        return recipe.config, None
    file = Path(source) if Path(source).is_file() else Path(source) / CONFIG
    if not file.exists():
        raise ValueError(
            f"recipe_or_config: {os.fspath(source)!r} is neither a recipe (see `semraft recipes`) nor a run"
        )
    return dataclasses.replace(load_config(file), output=""), file.parent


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
        return os.fspath(new) if isinstance(new, os.PathLike) else new

    try:
        return validate_schema(Path(), merge(dataclasses.asdict(config), options, ""), RunConfig)
    except DamagedFile as error:
        raise ValueError(f"invalid option: {error.reason.replace('$.', '')}") from None


def _recorded_config(run: Path, wanted: RunConfig) -> RunConfig:
    """Return the configuration of a resumed run, after checking that it matches the requested one."""
    recorded = load_config(run / CONFIG)
    asked, found = settings_of(wanted), settings_of(recorded)
    for name in [*differing_fields(asked, found), "seed"]:
        if asked[name] not in ("auto", found[name]):  # A run records what "auto" resolved to.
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
        split: "train" or "val".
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
        warnings.warn(
            f"{name} {split}: {len(dataset.problems)} files cannot be used and their pairs are left out, for "
            f"example {first.path} ({first.kind})",
            stacklevel=2,
        )
    return dataset if transform is None else with_transform(dataset, transform)


def evaluate(
    model: nn.Module | PathName,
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
) -> Evaluation:
    """Score a network on a dataset, as `semraft evaluate` does.

    Args:
        model: A module as for `predict`, which runs on its own device; weights as for `load`, which run on a
            GPU if there is one; or one of the baselines "zero", "constant", "farneback" and "dis".
        dataset: A dataset from `open_dataset`, or the name of a dataset whose split "val" is scored.
        root: The folder of a dataset that is given by name.
        pairs: Score a fixed random subset of this many pairs. Default: all pairs.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: "float32", "bfloat16" or "float16". Default: the precision stored with the weights.
        start: The initial flow, as for `predict`.
        finish: The post-processing, as for `predict`.
        objects: The objects for the finish "rigid": "dataset" for the dataset's labels, "detect", or a folder
            of label images. By default no labels are used.
        fast: Use the fast pipeline, as for `predict`.
        damaged: Whether a corrupt pair raises an error ("refuse") or is listed in `skipped` ("skip").
        plugins: Files or modules that define the architecture or the dataset.
        progress: Show a progress bar.

    Returns:
        The result. `metrics` holds the pooled scores, such as "epe" in pixels and "fl" in percent, and
        `per_sample` holds one dict for each pair.

    Raises:
        ValueError: An argument is invalid, or no pair could be scored.
        DamagedFile: A pair cannot be read and `damaged` is "refuse".

    Examples:
        >>> dataset = semraft.open_dataset("world", split="val", size=(64, 96))
        >>> result = semraft.evaluate(semraft.load(), dataset, pairs=2, num_updates=4, finish="none")
        >>> len(result.per_sample), result.metrics["epe"] < 3
        (2, True)
    """
    require_one_of("start", start, NamedStart)
    require_one_of("finish", finish, Finish)
    require_one_of("damaged", damaged, Literal["refuse", "skip"])
    if isinstance(dataset, str):
        dataset = open_dataset(dataset, root, "val", plugins=plugins)
    elif not isinstance(dataset, FlowDataset):
        raise ValueError(
            f"dataset: expected a name or the result of open_dataset, got {type(dataset).__name__}"
        )
    opened, is_named = dataset, isinstance(model, str | os.PathLike)
    (draw_seed,) = draw_seeds_of([str(model)] if is_named else [])
    indices = range(len(opened)) if pairs is None else validation_draw(opened, pairs, draw_seed)

    def score(predict: Predict) -> Evaluation:
        result = scoring.evaluate(predict, opened, indices, damaged=damaged, progress=progress)
        return dataclasses.replace(result, skipped=[*opened.problems, *result.skipped])

    source = (
        open_sample_objects(os.fspath(objects), opened, runtime.choose_device("auto")) if objects else None
    )
    if isinstance(model, str) and model in BASELINES:
        return score_other_method(score, baseline(model, opened, indices, damaged), finish, source)
    overlap = ""
    if isinstance(model, str | os.PathLike):
        weights = os.fspath(model)
        model = load(weights, plugins=plugins).to(runtime.choose_device("auto"))
        overlap = training_overlap(weights, opened, None if root is None else Path(root))
    network = as_network(model)
    require_labels(network.conditioning, [opened])
    result = score_network(network, score, num_updates, precision, start, finish, source, fast)
    return dataclasses.replace(result, training_overlap=overlap)
