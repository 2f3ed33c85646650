"""Detection of scores that are measured on scenes that the weights were trained on."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from semraft.config import DataConfig
from semraft.config.per_dataset import SAME_FOLDER, parse_roots
from semraft.data import MADE, kind_of, open_dataset
from semraft.data.files.locate import fold_name
from semraft.data.held_out import part_of_split
from semraft.data.identity import Identities, scene_digests
from semraft.data.merged_splits import merge_splits
from semraft.data.subsets import limit_pairs
from semraft.models.training_history import UNREADABLE, data_of, history_of
from semraft.runs.schema import Stage, TrainedScenes
from semraft.sample import FlowDataset
from semraft.sample.datasets import frame_files
from semraft.storage.hashes import digest_name
from semraft.storage.paths import user_path
from semraft.system.notices import option

SINGLE_SPLIT = (
    "kitti",
    "kitti-2012",
    "kitti-raw",
    "kitti-raw-moving",
    "sintel",
    "sintel-final",
    "hd1k",
    "spring",
)
"""Datasets that publish ground truth for the training split only, so that `val` reads the same pairs."""


def training_overlap(
    weights: str, dataset: FlowDataset, root: Path | None = None, scenes: Sequence[str] | None = None
) -> str:
    """Describe how many scored pairs show scenes that `weights` were trained on, or return "" if none does.

    Public weights are recognized by name or digest. For a run or a checkpoint, its training scenes and the
    weights that it started from are checked too.

    Args:
        weights: The name or the file of the weights, or a run directory.
        root: The dataset's folder, if it is known.
        scenes: The scene of each scored pair. Default: the scenes of all pairs of the dataset.
    """
    scenes = [pair.scene for pair in dataset.pairs] if scenes is None else scenes
    scored = set(map(fold_name, scenes))
    seen: set[str] = set()
    subject = ""
    doubt = ""
    unknown = ""
    for number, stage in enumerate(history_of(weights)):
        trained = f"fine-tuned from {stage['weights']}, which was trained" if number else "trained"
        if _has_all_of(stage.get("trained_on", []), dataset):
            return f"{trained} on {dataset.name}, so scores on it are training errors, not test errors"
        if dataset.name in stage.get("may_have_seen", []):
            return (
                f"{trained} on photographs that may include the images of {dataset.name}, so scores on "
                "it may be too good"
            )
        if stage.get("is_missing") and dataset.name not in MADE:
            unknown = (
                f"fine-tuned from {stage['weights']}, which cannot be found, so it is unknown whether the "
                "scores are training errors"
            )
        try:
            data = data_of(stage)
            records = _trained_scenes(stage, data, dataset.name, root) if data else []
        except UNREADABLE as error:
            return f"{trained} on {dataset.name}, and perhaps on the scored pairs, which is unknown: {error}"
        for record in records:
            digests = scene_digests(record)
            named = {scene for scene in scored if digest_name(scene) in digests}
            same = set() if named == scored else _scenes_of_same_pairs(data, record, dataset, root)
            if not (shared := named | (same & scored)):
                continue
            seen |= shared
            subject = subject or trained
            if (
                named - same
                and root is not None
                and record["root"] not in ("", str(user_path(root).resolve()))
            ):
                doubt = f" (going by their names, since the run read them from {record['root']})"
    if not seen:
        return unknown
    count = sum(fold_name(scene) in seen for scene in scenes)
    advice = ""
    if count < len(scenes):
        advice = f"; {option('held_out')} with the run's {option('data.split')} scores only held-out pairs"
    return (
        f"{subject} on the scenes of {count} of the {len(scenes)} scored pairs{doubt}, so their scores are "
        f"training errors, not test errors{advice}"
    )


def scene_records(data: DataConfig, training: Sequence[FlowDataset]) -> list[TrainedScenes]:
    """List the scenes of a run's training sets, except for synthetic ones, which the configuration gives."""
    roots = parse_roots(data.root, data.training_sets)
    return [
        _record(dataset, roots[name])
        for name, dataset in zip(data.training_sets, training, strict=True)
        if name not in MADE and name not in data.pictures_only
    ]


def _record(dataset: FlowDataset, root: Path | None) -> TrainedScenes:
    scenes = sorted({pair.scene for pair in dataset.pairs})
    return {"root": "" if root is None else str(root.resolve()), "scenes": scenes}


def _has_all_of(trained_on: Sequence[str], dataset: FlowDataset) -> bool:
    """Check whether the training splits of some datasets hold all pairs of `dataset`."""
    is_training_data = dataset.split == "train" or dataset.name in SINGLE_SPLIT
    return is_training_data and not {dataset.name, SAME_FOLDER.get(dataset.name)}.isdisjoint(trained_on)


def _trained_scenes(stage: Stage, data: DataConfig, name: str, root: Path | None) -> list[TrainedScenes]:
    """Return the training scenes of a run that the dataset `name` may share.

    If the run has no record of them, its training sets are listed again, provided that they are in `root`.
    """
    if name not in MADE and "trained_scenes" in stage:
        return stage["trained_scenes"]
    # The names of synthetic scenes do not include their seed, and `evaluate` renders the default one.
    is_same_synthetic = name in MADE and getattr(data, name).seed == getattr(DataConfig(), name).seed
    records = []
    for trained, folder in parse_roots(data.root, data.training_sets).items():
        is_in_root = root is not None and folder is not None and folder.resolve() == root.resolve()
        is_related = name in (trained, SAME_FOLDER.get(trained)) or trained == SAME_FOLDER.get(name)
        if is_related and trained not in data.pictures_only and (is_in_root or is_same_synthetic):
            records.append(_record(_training_pairs(data, trained, folder), folder if is_in_root else None))
    return records


def _scenes_of_same_pairs(
    data: DataConfig | None, record: TrainedScenes, dataset: FlowDataset, root: Path | None
) -> set[str]:
    """Return the scenes of a dataset that have a pair of a run's recorded scenes, under whatever name."""
    if data is None or not record["root"] or not dataset.pairs or not dataset.pairs[0].files:
        return set()
    folder = Path(record["root"])
    places = [*filter(None, [root]), *frame_files(dataset.pairs[0])]
    is_inside = any(user_path(place).resolve().is_relative_to(folder) for place in places)
    scenes = set(record["scenes"])
    identities = Identities()
    trained = set()
    for name in data.training_sets:
        # Listing a large dataset takes a while, and only a table can name files outside its folder.
        if name not in MADE and (is_inside or "files" in (kind_of(name), kind_of(dataset.name))):
            with suppress(*UNREADABLE):  # The folder is gone, or holds another dataset of the mixture.
                listed = _all_pairs(data, name, folder)
                trained |= {identities.of_pair(listed, pair) for pair in listed.pairs if pair.scene in scenes}
    if not trained:
        return set()
    return {fold_name(pair.scene) for pair in dataset.pairs if identities.of_pair(dataset, pair) in trained}


def _all_pairs(data: DataConfig, name: str, root: Path | None) -> FlowDataset:
    """List the pairs of a dataset from which a configuration selects its training pairs."""
    options = data.world, data.shapes, data.table_of(name)
    dataset = open_dataset(name, root, "train", *options)
    if data.train_split == "all":
        return merge_splits(dataset, open_dataset(name, root, "val", *options))
    return dataset


def _training_pairs(data: DataConfig, name: str, root: Path | None) -> FlowDataset:
    """List the pairs of a dataset that a configuration trains on."""
    dataset = _all_pairs(data, name, root)
    if rule := data.split_of(name):
        dataset = part_of_split(dataset, rule, data.draw_seed, "train", shares_frames=True)
    return dataset if data.train_pairs is None else limit_pairs(dataset, data.train_pairs, data.draw_seed)
