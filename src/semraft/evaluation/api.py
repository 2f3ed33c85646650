"""Score networks, classical methods and flow files from Python."""

import os
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

import torch
from torch import nn
from torch.utils.data import Subset

from semraft.config import KernelChoice
from semraft.config.data import IdTable, ScoredClasses, Split
from semraft.config.figures import FigureOptions
from semraft.config.label_models import ObjectOptions
from semraft.data.torch_data import is_augmented
from semraft.evaluation import evaluate_command
from semraft.evaluation.baselines import BASELINES
from semraft.evaluation.compared_runs import compare_evaluations, expand_folders, warn_of_runs
from semraft.evaluation.paper_files import write_paper_file
from semraft.evaluation.score_files import ScoreFiles
from semraft.models.kernel_choice import use_kernels
from semraft.models.network import FlowNetwork
from semraft.models.running.settings import Finish, NamedStart
from semraft.plugins.loading import Plugins
from semraft.plugins.registry import use_plugins
from semraft.runs.find import is_built_in_name, spell_weights
from semraft.runs.foreign.files import holds_several_weights
from semraft.sample import FlowDataset
from semraft.sample.datasets import frame_files
from semraft.storage.paths import PathName, expand_home, optional_path, user_paths
from semraft.system.notices import warn

type Method = nn.Module | PathName


def evaluate(
    model: Method | Sequence[Method] | Mapping[str, Method] | None,
    dataset: FlowDataset | Subset[Any] | str,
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
    flow: PathName | Sequence[PathName] | None = None,
    arch: str = "",
    max_side: int | None = None,
    object_options: ObjectOptions | None = None,
    device: str | torch.device = "auto",
    kernels: KernelChoice = "auto",
    json: PathName = "",
    per_sample: PathName = "",
    classes: ScoredClasses = "auto",
    car_shape: bool = True,
    overwrite: bool = False,
    out: PathName = "",
    ids: Sequence[str] = (),
    unscaled_mask: bool | PathName | Sequence[PathName] = False,
    names: str = "",
    curves: Sequence[str] = (),
    steps: tuple[int, int] | None = None,
    width: float | None = None,
) -> Any:
    """Score networks, classical methods or flow files on a dataset, as `semraft evaluate` does.

    Networks that are scored together get the same settings. Where the settings stored with their weights
    differ, they start from zero, are not post-processed, and run the fewest iterations of their architecture.

    Args:
        model: A module as for `predict`, which runs on its own device; weights as for `load`; or one of the
            baselines "zero", "constant", "farneback" and "dis". A list or a dict of these is scored on the
            same pairs. None scores only `flow`. A study or a folder of runs stands for its finished runs,
            each with its own iterations. A folder of other code's checkpoints stands for all of them.
        dataset: A dataset from `open_dataset`, a `torch.utils.data.Subset` of one, or the name of a dataset.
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
        flow: One or several folders of flow files that are named after the first frames. They are refined
            only with `finish` or `objects`.
        arch: The plugin's architecture that a file of a plain state dict belongs to.
        max_side: The working resolution of the networks, as for `predict`.
        object_options: How the objects are read or detected. If it is given, `label_table` applies only
            to the dataset.
        device: The device for weights that are given by name or file, and for the detector.
        kernels: "plain" computes the correlation with PyTorch's operations.
        json: Write all metrics to this file. For a study or a folder of runs, it also holds each variant's
            means and paired differences.
        per_sample: Write one row per pair to this CSV file.
        classes: The classes on which a decoder is scored. "auto" matches its classes with the dataset's
            classes, and "common" converts both to the twelve common classes.
        car_shape: Give each near car among the objects the flow of a car's shape.
        overwrite: Replace the files, even if you have changed them or they hold other scores.
        out: Write tables (.csv, .md or .tex) with each network's parameters and time for a pair, or a figure
            (.pdf, .svg or .png) of each method's flow and error on the pairs of `ids`, or on the first pair.
        ids: Score only the pairs with these ids.
        curves: The names of the curves in a figure of checkpoints, such as "kitti-epe".
        steps: The first and the last step of these curves.
        width: The width of the figure or of LaTeX's tables in inches.
        unscaled_mask: The checkpoints that were trained without RAFT's factor 0.25 on the mask of the
            upsampling, as files, folders or patterns such as "v1*". True means all files of other code.
        names: How the paths of other code's checkpoints state their seeds, as in "{variant}_{seed}".

    Returns:
        An `Evaluation`, whose `metrics` holds the pooled scores, such as "epe" in pixels and "fl" in percent,
        and whose `per_sample` holds one dict for each pair. For a list or a dict, or for a model together
        with `flow`, a dict of them by name. For a study or a folder of runs, a dict by the runs' folders.

    Raises:
        ValueError: An argument is invalid, or no pair could be scored.
        DamagedFile: A pair cannot be read and `damaged` is "refuse".

    Examples:
        >>> dataset = semraft.open_dataset("world", split="val", size=(64, 96))
        >>> result = semraft.evaluate(semraft.load(), dataset, pairs=2, num_updates=4, finish="none")
        >>> len(result.per_sample), result.metrics["epe"] < 3
        (2, True)
    """
    if not isinstance(dataset, str):
        dataset = _to_flow_dataset(dataset)
        if is_augmented(dataset):
            raise ValueError(
                f"{dataset.name} is augmented, so its scores are random: open it again without `transform`"
            )
    if not isinstance(dataset, str) and (size or photographs or split != "val"):
        raise ValueError("split, size and photographs apply only to a dataset that is given by name")
    if not isinstance(dataset, str) and label_table not in (None, dataset.label_table):
        raise ValueError("label_table cannot change a dataset that is already open: pass it to open_dataset")
    world, shapes = evaluate_command.synthetic_configs(dataset, size, photographs)
    ids = [ids] if isinstance(ids, str) else ids
    is_several = isinstance(model, list | tuple | Mapping)
    folders = user_paths(() if flow is None else flow)
    with use_plugins(plugins), use_kernels(kernels) if kernels == "plain" else nullcontext():
        named = _name_methods(model)
        inputs = [method if isinstance(method, str) else f"module {name}" for name, method in named.items()]
        scored = f"{dataset} {split}" if isinstance(dataset, str) else f"{dataset.name} {dataset.split}"
        inputs += [*map(str, folders), scored, expand_home(root or ""), expand_home(objects)]
        inputs += [method.source for method in named.values() if isinstance(method, FlowNetwork)]
        if not isinstance(dataset, str):
            inputs += [str(file.parent) for pair in dataset.pairs[:1] for file in frame_files(pair)]
        figure = FigureOptions((curves,) if isinstance(curves, str) else tuple(curves), steps, width)
        files = ScoreFiles(
            expand_home(json), expand_home(per_sample), inputs, overwrite, expand_home(out), ids, figure
        )
        methods, runs = expand_folders(named, arch, names)
        results = evaluate_command.score(
            methods,
            dataset,
            root=optional_path(root),
            flow=folders,
            ids=ids,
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
            car_shape=car_shape,
            compares_runs=runs.has_runs,
            unscaled_mask=_list_patterns(unscaled_mask),
        )
    first = next(iter(results.values()))
    if first.skipped and isinstance(dataset, str):
        warn(f"{dataset}: {len(first.skipped)} pairs are left out, such as {first.skipped[0].path}")
    if runs.chosen:
        warn_of_runs(runs.chosen)
    compared = compare_evaluations(runs, results) if runs.has_runs and (files.json or files.out) else None
    files.write(results, compared.to_json() if compared else None)
    write_paper_file(files, results, compared)
    return results if is_several or methods.keys() != named.keys() or len(results) > 1 else first


def _list_patterns(chosen: bool | PathName | Sequence[PathName]) -> list[str] | None:
    if isinstance(chosen, bool):
        return [] if chosen else None
    return list(map(str, user_paths(chosen))) or None


def _to_flow_dataset(dataset: object) -> FlowDataset:
    """Return a dataset as it is, or the dataset that has only the pairs of a `Subset`."""
    if isinstance(dataset, FlowDataset):
        return dataset
    # A subclass that changes its samples would be scored without those changes.
    if not isinstance(dataset, Subset) or type(dataset).__getitem__ is not Subset.__getitem__:
        raise ValueError(
            "dataset: expected a name, the result of open_dataset or a Subset of it, got "
            f"{type(dataset).__name__}"
        )
    whole = _to_flow_dataset(dataset.dataset)
    if not len(dataset) or not all(-len(whole) <= index < len(whole) for index in dataset.indices):
        raise ValueError(f"dataset: a Subset of {whole.name} needs one or more indices below {len(whole)}")
    pairs = tuple(whole.pairs[index] for index in dataset.indices)
    stills = whole.stills or all(pair.is_still for pair in pairs)
    return replace(whole, pairs=pairs, problems=(), stills=stills)


def _name_methods(methods: Any) -> dict[str, Any]:
    """Name each of one or several methods. Modules are named by their position."""
    if not isinstance(methods, Mapping):
        listed = methods if isinstance(methods, list | tuple) else [] if methods is None else [methods]
        methods = {
            os.fspath(method) if isinstance(method, str | os.PathLike) else f"model{number}": method
            for number, method in enumerate(listed)
        }
    return {name: _spell_method(method) for name, method in methods.items()}


def _spell_method(method: Any) -> Any:
    """Convert a name or a path to text. A `Path` means the folder, even if a method has the same name."""
    if not isinstance(method, str | os.PathLike):
        return method
    text = spell_weights(method, BASELINES)
    is_hidden = (
        not isinstance(method, str)
        and is_built_in_name(text, BASELINES)
        and holds_several_weights(Path(text))
    )
    return f"./{text}" if is_hidden else text
