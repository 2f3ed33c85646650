"""The rules that keep training pairs from counting as validation."""

from collections.abc import Collection, Sequence
from pathlib import Path

from semraft.config import DataConfig
from semraft.config.per_dataset import SAME_FOLDER
from semraft.data import kind_of
from semraft.data.checks.leaks import find_leaks
from semraft.data.identity import Identities, has_frame_files
from semraft.evaluation.training_overlap import SINGLE_SPLIT
from semraft.evaluation.validate import Validation
from semraft.runs.schema import TRAIN_SUFFIX, RunData
from semraft.runs.study_layout import study_of
from semraft.sample import FlowDataset, Pair
from semraft.sample.datasets import frame_files
from semraft.system.notices import option
from semraft.training.records.release import release_of_study, validated_on_training_pairs


def separate_validation(
    run: Path, config: DataConfig, training: Sequence[FlowDataset], validation: Validation, recorded: RunData
) -> Validation:
    """Apply both rules to a new run. A resumed run and a study of an earlier release keep their splits."""
    if recorded:
        return name_training_splits(config, validation, kept=recorded.get("validation", {}))
    if (study := study_of(run)) and validated_on_training_pairs(release_of_study(study)):
        return validation
    validation = name_training_splits(config, validation)
    refuse_trained_pairs(config, training, validation)
    return validation


def name_training_splits(
    config: DataConfig, validation: Validation, kept: Collection[str] = ()
) -> Validation:
    """Rename to NAME-train each dataset that has only one split and is trained on without held-out pairs."""
    trained = set(config.training_sets) - set(config.pictures_only)

    def is_trained(split: str, name: str) -> bool:
        shares_pairs = name in SINGLE_SPLIT and not trained.isdisjoint([name, SAME_FOLDER.get(name)])
        return shares_pairs and not config.split_of(name) and split not in kept

    return {
        dataset.name + TRAIN_SUFFIX if is_trained(split, dataset.name) else split: (dataset, indices)
        for split, (dataset, indices) in validation.items()
    }


def refuse_trained_pairs(config: DataConfig, training: Sequence[FlowDataset], validation: Validation) -> None:
    """Raise a ValueError if a validation pair is a training pair, or has only copies of training frames."""
    training = [dataset for dataset in training if dataset.name not in config.pictures_only]
    identities = Identities()
    trained = {identities.of_first_frame(dataset, pair) for dataset in training for pair in dataset.pairs}
    for split, (dataset, indices) in validation.items():
        if split.endswith(TRAIN_SUFFIX):
            continue
        pairs = [dataset.pairs[index] for index in indices]
        seen_frames = _find_training_frames(training, dataset, pairs)
        seen = [
            pair.id
            for pair in pairs
            if identities.of_first_frame(dataset, pair) in trained
            or (has_frame_files(pair) and seen_frames.issuperset(frame_files(pair)))
        ]
        if seen:
            raise ValueError(
                f"{split}: {len(seen)} of {len(pairs)} validation pairs, such as {seen[0]}, are training "
                "pairs or show only training frames: remove them from one split, or hold out whole scenes "
                f"with {option('data.split', '0.2')}"
            )


def _find_training_frames(
    training: Sequence[FlowDataset], validation: FlowDataset, pairs: Sequence[Pair]
) -> set[Path]:
    """Return the frames of `pairs` that are trained on, or are copies of such frames.

    The splits of public datasets are known to be disjoint, so only a user's tables are compared.
    """
    compared = [dataset for dataset in training if "files" in map(kind_of, (dataset.name, validation.name))]
    splits = {"train": [pair for dataset in compared for pair in dataset.pairs], "val": pairs}
    uses = [(file, split) for split in splits for pair in splits[split] for file in frame_files(pair)]
    leaks = find_leaks(uses) if compared and uses else []
    return {file for leak in leaks for file, split in leak if split == "val"}
