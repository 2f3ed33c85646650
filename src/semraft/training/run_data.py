"""Opening of a run's training and validation datasets, and their record in environment.json."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

from semraft.config import HEADS, DataConfig, RunConfig
from semraft.config.data import parse_augment_entry
from semraft.config.dataset_options import DatasetOptions, resolve_datasets
from semraft.config.per_dataset import SAME_FOLDER
from semraft.data import DATASETS, find_split, kind_of, needs_root, open_dataset
from semraft.data.checks.leaks import describe_leaks
from semraft.data.checks.overlap import split_overlaps
from semraft.data.checks.requirements import (
    doubtful_table,
    refuse_doubtful_table,
    refuse_problems,
    require_labels,
)
from semraft.data.compression import check_compression
from semraft.data.held_out import part_of_split
from semraft.data.hidden_truth import hide_truth, pictures_only
from semraft.data.identity import Identities
from semraft.data.incomplete import describe_incomplete
from semraft.data.merged_splits import merge_splits
from semraft.data.stored_scenes import with_stored_scenes
from semraft.data.subsets import limit_pairs, validation_draw
from semraft.evaluation.generated import has_generated_files
from semraft.evaluation.validate import Validation
from semraft.losses.terms import check_terms
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.models.heads import given_by
from semraft.ops.classes import CLASSES
from semraft.runs.schema import TRAIN_SUFFIX, RequiredRoles, RunData, condition_of
from semraft.sample import FlowDataset
from semraft.system.notices import option, warn
from semraft.training.checks.weighted_classes import check_weighted_classes
from semraft.training.head_training import adapt_to_heads, check_head_training
from semraft.training.mixed_fields import complete_mixture
from semraft.training.records.data_fingerprints import (
    Use,
    fingerprint,
    read_files,
    sampled_pairs,
    truth_checksums,
    use_of,
)
from semraft.training.required_roles import ALL_ROLES, required_by

TAKEN_WHOLE = ("kitti", "kitti-2012")
"""Validation sets whose pairs are all scored, instead of a random subset."""


def training_data(
    config: DataConfig,
    required: RequiredRoles = ALL_ROLES,
    scenes: Path | None = None,
) -> tuple[list[FlowDataset], list[float]]:
    """Open the datasets of the training mixture, and return them with their weights.

    Args:
        required: The optional roles for whose missing file a pair is left out.
        scenes: The folder in which a study has stored its rendered scenes.

    Raises:
        ValueError: A name, weight or root is invalid, or an option names a dataset or condition that is
            absent.
    """
    names = config.training_sets
    trained = [options for options in resolve_datasets(config).values() if options.weight]
    if unknown := [name for name in config.pictures_only if name not in names]:
        raise ValueError(
            f"{option('data.pictures_only', unknown[0])}: the training sets are {', '.join(names)}"
        )
    for name, _ in map(parse_augment_entry, config.augment_by_dataset):
        if kind_of(name) not in DATASETS:
            raise ValueError(
                f"{option('data.augment_by_dataset')}: unknown dataset {name!r}; the training sets are "
                f"{', '.join(names)}"
            )
    datasets = []
    for options in trained:
        dataset = _opened(config, options, "train", required, scenes)
        if config.train_pairs is not None:
            dataset = limit_pairs(dataset, config.train_pairs, config.draw_seed)
        datasets.append(
            pictures_only(dataset)
            if options.name in config.pictures_only
            else hide_truth(dataset, config.truth, config.truth_frac, config.draw_seed, config.no_truth_in)
        )
    if config.no_truth_in:
        conditions = {condition_of(pair.id) for dataset in datasets for pair in dataset.pairs}
        if unknown := [name for name in config.no_truth_in if name not in conditions]:
            choices = ", ".join(sorted(filter(None, conditions))) or "none"
            raise ValueError(
                f"{option('data.no_truth_in', unknown[0])}: the training pairs' conditions are {choices}"
            )
    return datasets, [options.weight for options in trained]


def _opened(
    config: DataConfig,
    options: DatasetOptions,
    part: Literal["train", "val"],
    required: RequiredRoles,
    scenes: Path | None,
) -> FlowDataset:
    """Open the training or validation pairs of a dataset, according to `split` and `label_table`.

    Raises:
        ValueError: See `open_dataset` and `part_of_split`. Also raised if the label files use another table
            than the default and no table was chosen.
        DamagedFile: Files are corrupt or missing, and the configuration does not allow skipping them.
    """
    name = options.name
    root = options.root
    rule = options.split
    table = config.table_of(name)
    split = "train" if rule else part
    roles = required["train" if part == "train" else "validation"]
    if rule:  # Both parts must divide the same pairs.
        roles = [*required["train"], *required["validation"]]
    try:
        dataset = open_dataset(name, root, split, config.world, config.shapes, table, required=roles)
    except ValueError:
        # A subfolder may have the dataset's name by chance. For `files`, the table has decided that.
        outer = options.common_root
        if outer in (None, root) or kind_of(name) == "files" or not find_split(name, outer, split):
            raise
        warn(f"{root} does not hold {name} {split}, so it is read from {outer}")
        return _opened(config, replace(options, root=outer), part, required, scenes)
    if split == "train" and config.train_split == "all":
        others = open_dataset(name, root, "val", config.world, config.shapes, table, required=roles)
        dataset = merge_splits(dataset, others)
    dataset = with_stored_scenes(dataset, config.world, scenes)
    refuse_problems(dataset, config.damaged, config.missing, "data.")
    if table is None:
        refuse_doubtful_table(dataset)
    if not rule:
        return dataset
    return part_of_split(dataset, rule, config.draw_seed, part)


def checked_training_data(
    config: RunConfig,
    required: RequiredRoles | None = None,
    scenes: Path | None = None,
) -> tuple[list[FlowDataset], list[float]]:
    """Open the training data, and check that it provides everything that the losses and the network read."""
    training, weights = training_data(config.data, required or required_by(config), scenes)
    return check_training_data(config, training), weights


def check_training_data(config: RunConfig, training: list[FlowDataset]) -> list[FlowDataset]:
    """Return the part of the opened data that a run learns from, or raise a ValueError if it is unfit."""
    training = adapt_to_heads(config, training)
    completed = complete_mixture(config, training)
    provides = {dataset.name: dataset.provides for dataset in completed}
    # What a custom network returns is known only after a forward pass, which `try_plugin_parts` checks.
    heads = HEADS if config.model.arch in CUSTOM_ARCHITECTURES else config.model.heads
    check_terms(config.loss, provides, given_by(heads) | {"features1", "features2"})
    require_labels(config.model.conditioning, training)
    check_head_training(config, training)
    check_weighted_classes(config, training)
    for name in config.data.training_sets:
        check_compression(config.data.augment_of(name))
    return completed


def validation_data(
    config: DataConfig, required: RequiredRoles = ALL_ROLES, scenes: Path | None = None
) -> tuple[Validation, list[str]]:
    """Open the validation sets and select the pairs to score.

    A dataset without a root is left out, because not everyone who trains on VIPER also has KITTI. A root that
    is given but does not hold the dataset is an error.

    Returns:
        The datasets and their selected indices by split name (`viper-val`, `kitti`), and a message for each
            dataset that was left out.
    """
    datasets = resolve_datasets(config)
    drawn, left_out = {}, []
    for name in config.validation:
        options = datasets[name]
        if not options.has_root and not needs_root(name):
            options = replace(options, root=None, common_root=None)
        # Without a root of its own, a dataset is looked for only where its other variant is.
        elif not options.has_root and not (name in SAME_FOLDER and find_split(name, options.root, "val")):
            left_out.append(f"{name}: no root given ({option('data.root', f'...,{name}=FOLDER')})")
            continue
        dataset = _opened(config, options, "val", required, scenes)
        if name in TAKEN_WHOLE:
            draw = tuple(range(len(dataset)))
        else:
            draw = validation_draw(dataset, config.validation_pairs, config.draw_seed)
        drawn[_split_name(name)] = dataset, draw
    return drawn, left_out


def _split_name(dataset: str) -> str:
    return dataset if dataset in TAKEN_WHOLE else f"{dataset}-val"


def without_left_out(validation: Validation, recorded: RunData) -> Validation:
    """Remove the sets that a resumed run started without, because its best score is a mean over all sets."""
    if not recorded.get("left_out"):
        return validation
    return {split: draw for split, draw in validation.items() if split in recorded.get("validation", {})}


def require_same_roots(config: DataConfig, validation: Validation, recorded: RunData) -> None:
    """Raise a ValueError if a run resumes without the folder of a validation set that it started with."""
    missing = recorded.get("validation", {}).keys() - validation.keys()
    for name in config.validation:
        if _split_name(name) in missing:
            remedy = option("data.root", f"...,{name}=FOLDER")
            raise ValueError(f"the run validates on {name}, but its folder is not given: pass {remedy}")


def checked_validation_data(
    config: RunConfig, required: RequiredRoles | None = None, scenes: Path | None = None
) -> tuple[Validation, list[str]]:
    """Open the validation data, and check that it has the labels that the network is conditioned on."""
    validation, left_out = validation_data(config.data, required or required_by(config), scenes)
    require_labels(config.model.conditioning, (dataset for dataset, _ in validation.values()))
    return validation, left_out


def training_draws(config: DataConfig, training: list[FlowDataset]) -> Validation:
    """Return the training pairs that `validate_on_train` scores, by split name (`viper-train`)."""
    scored = [
        dataset
        for dataset in training
        if config.validate_on_train and dataset.name not in config.pictures_only
    ]
    pairs, seed = config.validation_pairs, config.draw_seed
    return {
        dataset.name + TRAIN_SUFFIX: (dataset, validation_draw(dataset, pairs, seed)) for dataset in scored
    }


def data_record(
    training: list[FlowDataset], validation: Validation, left_out: list[str], config: RunConfig | None = None
) -> dict[str, Any]:
    """Describe the training and validation data of a run for environment.json.

    `trained_on` is the number of validation pairs that begin with the same frame as a training pair. Without
    `config`, all files count as read.
    """
    identities = Identities()
    trained = {identities.of_first_frame(dataset, pair) for dataset in training for pair in dataset.pairs}
    every = (*training, *(dataset for dataset, _ in validation.values()))
    train = []
    training_truth = {}
    validation_truth = {}
    for dataset in training:
        use = use_of(config, dataset, "train")
        counts = {"name": dataset.name, "pairs": len(dataset), "problems": len(dataset.problems)}
        train.append(counts | _digests(dataset, range(len(dataset)), use))
        training_truth[dataset.name] = truth_checksums(dataset, sampled_pairs(dataset), use.unread)
    warnings = [line for dataset in every for line in describe_incomplete(dataset)]
    draws, overlaps = {}, []
    for split, (dataset, indices) in validation.items():
        pairs = [dataset.pairs[index] for index in indices]
        ids = [pair.id for pair in pairs]
        count = sum(identities.of_first_frame(dataset, pair) in trained for pair in pairs)
        use = use_of(config, dataset, "validation")
        draws[split] = {"ids": ids, "trained_on": count} | _digests(dataset, indices, use)
        draws[split]["generated"] = has_generated_files(dataset)
        validation_truth[split] = truth_checksums(dataset, indices, use.unread)
        overlaps += [f"{split}: {line}" for line in split_overlaps(training, dataset, indices)]
        if split.endswith(TRAIN_SUFFIX):
            continue
        if count:
            warnings.append(
                f"{split}: {count} of {len(pairs)} validation pairs are also training pairs, so its scores "
                f"include training errors ({option('data.split')} holds out pairs)"
            )
        else:
            warnings += [f"{split}: {line}" for line in _compare_own_splits(training, dataset)]
    return {
        "data": {
            "train": train,
            "validation": draws,
            "left_out": left_out,
            "training_truth": training_truth,
            "validation_truth": validation_truth,
        },
        "classes": [{"id": c.id, "name": c.name, "color": list(c.color)} for c in CLASSES],
        "warnings": [*warnings, *overlaps, *filter(None, map(doubtful_table, every))],
    }


def _digests(dataset: FlowDataset, indices: Sequence[int], use: Use) -> dict[str, Any]:
    files = read_files(dataset, indices, use, {})
    return {"fingerprint": fingerprint(dataset), **({"files": files} if files else {})}


def _compare_own_splits(training: list[FlowDataset], validation: FlowDataset) -> Iterator[str]:
    """Warn of images that both splits of a user's table have."""
    for dataset in training:
        if dataset.name == validation.name and kind_of(dataset.name) == "files":
            yield from filter(None, [describe_leaks({"train": dataset.pairs, "val": validation.pairs})])
