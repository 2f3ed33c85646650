"""The implementation of `semraft evaluate` and `semraft.evaluate`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Literal

from torch import nn

from semraft import runtime
from semraft.config import ShapesConfig, WorldConfig
from semraft.config.data import IdTable, ScoredClasses, Split
from semraft.config.label_models import ObjectOptions
from semraft.data import MADE, find_split, is_built_in, kind_of, open_dataset
from semraft.data.checks.requirements import refuse_doubtful_table, refuse_problems, require_labels
from semraft.data.checks.zeros import refuse_unknown_zeros
from semraft.data.datasets.turned_images import warn_of_stored_grid
from semraft.data.input_files import input_files
from semraft.data.merged_splits import merge_splits
from semraft.data.objects.files.file_source import FileSource
from semraft.evaluation.baselines import BASELINES, baseline
from semraft.evaluation.costs import measure_costs
from semraft.evaluation.evaluate import Evaluation, Predict, evaluate
from semraft.evaluation.flow_files import flow_files
from semraft.evaluation.generated import has_generated_files
from semraft.evaluation.geometry import score_other_method, score_with_finish
from semraft.evaluation.mask_factor import describe_factor, select_unscaled
from semraft.evaluation.pair_choice import (
    find_pairs,
    held_out_rule,
    holds_out_of_both_splits,
    required_roles_of,
    select_pairs,
)
from semraft.evaluation.score_files import ScoreFiles
from semraft.evaluation.score_identity import Scored
from semraft.evaluation.training_overlap import training_overlap
from semraft.evaluation.validate import predictor_with
from semraft.inference.network_objects import names_decoder
from semraft.inference.requests import stated_object_options
from semraft.inference.samples import decoder_objects, open_sample_objects, predict_processed
from semraft.loading import load
from semraft.models.custom import CustomNetwork, as_network
from semraft.models.network import FlowNetwork
from semraft.models.running.comparison import equalize
from semraft.models.running.segmentation import require_decoder
from semraft.models.running.settings import Finish, NamedStart, Settings, require_one_of, resolve_settings
from semraft.plugins.records import present_code
from semraft.sample import FlowDataset
from semraft.storage.opened_files import recording_opened_files
from semraft.storage.paths import expand_home
from semraft.system.notices import option, warn


def score(
    methods: Mapping[str, str | nn.Module],
    dataset_name: str | FlowDataset,
    *,
    root: Path | None,
    split: Split,
    pairs: int | None,
    num_updates: int | None,
    device: str,
    precision: str,
    damaged: Literal["refuse", "skip"],
    missing: Literal["skip", "refuse"] = "skip",
    held_out: str = "",
    label_table: IdTable | None = None,
    flow: Sequence[Path] = (),
    ids: Sequence[str] = (),
    start: NamedStart = "as-validated",
    finish: Finish = "as-validated",
    world: WorldConfig,
    shapes: ShapesConfig,
    objects: str = "",
    fast: bool = False,
    object_options: ObjectOptions | None = None,
    arch: str = "",
    max_side: int | None = None,
    progress: bool = True,
    classes: ScoredClasses = "auto",
    files: ScoreFiles | None = None,
    car_shape: bool = True,
    compares_runs: bool = False,
    unscaled_mask: Sequence[str] | None = None,
) -> dict[str, Evaluation]:
    """Score networks, baselines and folders of flow files on the same pairs, and list the skipped pairs.

    `semraft.evaluate` describes the arguments. The keys of `methods` name the rows. `files` are checked
    against the inputs before the work starts, and the caller writes them. With `compares_runs`, each network
    is scored by itself and keeps its iterations, as in its validation and in a report.
    """
    files = files or ScoreFiles()
    require_one_of("start", start, NamedStart)
    require_one_of("finish", finish, Finish)
    require_one_of("classes", classes, ScoredClasses)
    for name, choice in (("damaged", damaged), ("missing", missing)):
        require_one_of(name, choice, Literal["refuse", "skip"])
    if ids and pairs is not None:
        raise ValueError(f"{option('ids')} and {option('pairs')} both choose the pairs: omit one")
    if not methods and not flow:
        raise ValueError(f"pass weights, a baseline ({', '.join(BASELINES)}), or {option('flow', 'FOLDER')}")
    names = [method for method in methods.values() if isinstance(method, str)]
    unscaled = select_unscaled(names, unscaled_mask)
    sources = [*names, *(method.source for method in methods.values() if isinstance(method, FlowNetwork))]
    held_out = held_out_rule(held_out, dataset_name if isinstance(dataset_name, str) else dataset_name.name)
    files.require_writable([*sources, objects, expand_home(held_out)])
    if isinstance(dataset_name, str):
        if root is not None and dataset_name in MADE:
            warn(f"{option('root')} has no effect on {dataset_name}, which reads no files")
        if held_out and split == "test":
            raise ValueError(f"{option('held_out')} selects training pairs: omit {option('split', split)}")
        required = required_roles_of(sources if held_out else ())
        how = world, shapes, label_table
        with recording_opened_files(
            files.exist and (files.overwrite or not is_built_in(dataset_name))
        ) as opened:
            dataset = open_dataset(
                dataset_name, root, "train" if held_out else split, *how, required=required
            )
        files.require_writable(opened)
        if held_out and holds_out_of_both_splits(sources):
            dataset = merge_splits(dataset, open_dataset(dataset_name, root, "val", *how, required=required))
        refuse_problems(dataset, damaged, missing)
        if label_table is None:
            refuse_doubtful_table(dataset)
        refuse_unknown_zeros(dataset)
    else:
        dataset = dataset_name
        if missing == "refuse":
            refuse_problems(dataset, "skip", missing)
        if held_out and dataset.split != "train":
            warn(f"held_out divides the split {dataset.split}, but a run holds out pairs of the split train")
    files.require_writable(input_files(dataset))
    if classes == "common":
        dataset = replace(dataset, classes=())
    other_pairs = dataset.pairs
    open_other = partial(find_split, dataset.name, root, "val" if dataset.split == "train" else "train")
    dataset, indices = select_pairs(dataset, sources, held_out, pairs, len(methods) > 1)
    indices = find_pairs(dataset, ids) if ids else indices
    shown = [dataset.pairs[index].id for index in indices[: len(ids) or 1]] if files.has_figure else []
    if flow and root is not None and (other := open_other()):
        other_pairs += other.pairs
    needs_device = objects or device != "auto" or not set(names) <= set(BASELINES)
    torch_device = runtime.choose_device(device if needs_device else "cpu")
    reading = object_options or ObjectOptions(label_table=label_table)
    if kind_of(dataset.name) == "files" or flow:
        warn_of_stored_grid(dataset.pairs[index] for index in indices)
    file_predictors = {str(folder): flow_files(folder, dataset, indices, other_pairs) for folder in flow}
    stated: dict[str, object] = {
        "num_updates": num_updates,
        "precision": precision,
        "start": start,
        "finish": finish,
    }
    stated |= {"fast": fast, "max_side": max_side, "no_car_shape": not car_shape, "classes": classes}
    stated |= {"objects": bool(objects), "held_out": bool(held_out), "label_table": label_table}
    stated |= {"unscaled_mask": sorted(Path(file).name for file in unscaled)} if unscaled else {}
    if dataset.name in MADE:
        stated |= {
            "size": (world if dataset.name == "world" else shapes).size,
            "photographs": world.photographs,
        }
    files.scored = Scored(methods, dataset, indices, stated | stated_object_options(reading), present_code())
    if files.exist:
        files.require_writable(())
    networks, network_settings = {}, {}
    for name, method in methods.items():
        if isinstance(method, str) and method in BASELINES:
            continue
        if isinstance(method, str):
            stated_arch = arch if arch and Path(method).is_file() else None
            method = load(method, stated_arch, device=torch_device, unscaled_mask=method in unscaled)
        networks[name] = network = as_network(method)
        if dataset.stills and not isinstance(network, CustomNetwork):
            require_decoder(network, f"scoring the still images of {dataset.name} {dataset.split}")
        require_labels(network.conditioning, [dataset])
        network_settings[name] = resolve_settings(
            network,
            *(num_updates, precision, start, finish),
            fast=fast,
            needs_geometry=option("objects") if objects else "",
            max_side=max_side,
            car_shape=car_shape,
            purpose="comparison" if compares_runs else "pair",
        )
    if not networks:
        _warn_of_network_options(num_updates, precision, start, fast, max_side)
    if arch and not any(name == arch or Path(name).is_file() for name in names):
        warn(f"{option('arch')} has no effect without a file of weights: to score {arch}, pass it as weights")
    settings, common = equalize(networks, network_settings, keeps_iterations=compares_runs)
    source = None
    decoders = {}
    if not names_decoder(objects, *networks.values()):
        source = open_sample_objects(objects, dataset, torch_device, reading)
        if source and isinstance(source.source, FileSource):
            files.require_writable(source.source.inputs)
    elif flow or len(networks) < len(methods):
        raise ValueError(
            f"{option('objects', 'decoder')}: baselines and flow files have no decoder; score them separately"
        )
    else:
        decoders = {name: decoder_objects(networks[name], settings[name], reading) for name in networks}

    def score_all_pairs(title: str, predict: Predict) -> Evaluation:
        evaluation = evaluate(
            predict, dataset, indices, damaged=damaged, progress=progress, title=title, keep=shown
        )
        skipped = [*dataset.problems, *evaluation.skipped]
        return replace(evaluation, skipped=skipped, is_generated=has_generated_files(dataset))

    evaluations = {}
    for number, (name, method) in enumerate(methods.items(), 1):
        title = f"{Path(name).name} ({number} of {len(methods)}) on " if compares_runs else ""
        scored = partial(score_all_pairs, title)
        if name not in networks:
            predict = baseline(str(method), dataset, indices, damaged)
            evaluations[name] = score_other_method(scored, predict, finish, source, car_shape)
            continue
        network = networks.pop(name)  # A folder may hold a hundred networks.
        used = settings[name]
        network_objects = decoders.get(name, source)
        predict = predictor_with(network, used, partial(predict_processed, network, used, network_objects))
        evaluation = score_with_finish(scored, predict, used.finish, network_objects, car_shape)
        scenes = [row["scene"] for row in evaluation.per_sample]
        costs = None
        if files.out and not files.has_figure:
            alone = predictor_with(network, used, partial(predict_processed, network, used, None))
            first = find_pairs(dataset, [evaluation.per_sample[0]["id"]])[0]
            costs = measure_costs(network, alone, dataset[first])
        evaluations[name] = replace(
            evaluation,
            costs=costs,
            mask_factor=describe_factor(network, method, method in unscaled),
            precision=used.precision,
            num_updates=used.num_updates or None,
            start=str(used.start),
            fast=fast,
            max_side=used.max_side,
            common_settings=common,
            unlike_validation=unlike_validation(network, used, compares_runs),
            training_overlap=training_overlap(network.source, dataset, root, scenes),
        )
    for folder, predict in file_predictors.items():
        name = f"{folder}/" if folder in evaluations else folder  # A baseline may have its name.
        evaluations[name] = score_other_method(
            partial(score_all_pairs, ""), predict, finish, source, car_shape
        )
    return evaluations


def _warn_of_network_options(
    num_updates: int | None, precision: str, start: str, fast: bool, max_side: int | None
) -> None:
    """Warn of each stated option that only a network reads."""
    stated = {
        "num_updates": num_updates is not None,
        "precision": precision != "as-validated",
        "start": start != "as-validated",
        "fast": fast,
        "max_side": max_side is not None,
    }
    for name in filter(stated.get, stated):
        warn(f"{option(name)} has no effect on baselines and flow files: it applies only to weights")


def synthetic_configs(
    dataset: str | FlowDataset, size: tuple[int, int] | None, photographs: bool
) -> tuple[WorldConfig, ShapesConfig]:
    """Return the configurations of the two synthetic datasets. By default each has its own size."""
    if size and dataset not in MADE:
        warn(f"{option('size')} has no effect on {dataset}: {option('max_side')} reduces its frames")
    if photographs and dataset != "world":
        warn(f"{option('photographs')} has no effect on {dataset}")
    world = WorldConfig(size=size or WorldConfig().size, photographs=photographs)
    return world, ShapesConfig(size=size or ShapesConfig().size)


def unlike_validation(model: FlowNetwork, settings: Settings, compares_runs: bool) -> str:
    """Return a warning if these settings differ from the network's defaults, or else an empty string."""
    start, finish = ("zero", "none") if compares_runs else (model.validation_start, model.validation_finish)
    choices = {"start": (settings.start, start), "finish": (settings.finish, finish)}
    differing = {name: values for name, values in choices.items() if values[0] != values[1]}
    stored = model.validation_updates if model.has_iterations else 0, model.validation_precision
    if not differing and (settings.num_updates, settings.precision) == stored:
        return ""
    used = "".join(f" and {option(name, value)}" for name, (value, _) in differing.items())
    usual = "".join(f" and {option(name, value)}" for name, (_, value) in differing.items())
    return (
        f"scored with {settings.num_updates} iterations{used} in {settings.precision}; its weights default "
        f"to {model.validation_updates} in {model.validation_precision}{usual}, which gives different numbers"
    )
