"""Detection of scores that are measured on data that the weights were trained on."""

from pathlib import Path

from semraft.config import DataConfig, load_config
from semraft.config.data import by_name, is_by_name, parse_mixture, parse_roots
from semraft.runs.directory import CONFIG
from semraft.sample import FlowDataset
from semraft.shipped.public import identify
from semraft.storage.records import DamagedFile

SINGLE_SPLIT = ("kitti", "kitti-2012", "kitti-raw", "sintel", "sintel-final", "hd1k", "spring")
"""Datasets that publish ground truth for the training split only, so that `val` reads the same pairs."""
MAX_ANCESTORS = 20
"""Longest chain of fine-tuning runs that is followed. The limit ends a chain that refers to itself."""


def training_overlap(weights: str, dataset: FlowDataset, root: Path | None = None) -> str:
    """Describe how `weights` were trained on `dataset`, or return "" if no overlap is known.

    Public weights are recognized by name or digest. For a checkpoint inside a run directory, the run's
    training data and the weights that it started from are checked too.

    Args:
        weights: The name or the file of the weights, or a run directory.
        root: The dataset's folder. If None, only the training data of public weights is checked.
    """
    if dataset.split != "train" and dataset.name not in SINGLE_SPLIT:
        return ""
    for depth in range(MAX_ANCESTORS):
        subject = f"fine-tuned from {weights}, which was trained" if depth else "trained"
        warning = f"{subject} on {dataset.name}, so scores on it are training errors, not test errors"
        if public := identify(weights):
            return warning if dataset.name in public.trained_on else ""
        path = Path(weights).absolute()
        if not weights or not path.exists():
            break
        try:
            config = load_config((path if path.is_dir() else path.parent.parent) / CONFIG)
        except (DamagedFile, OSError, ValueError):  # The file is not part of a readable run.
            break
        if root is not None and _trains_on_all_of(config.data, dataset.name, root):
            return warning
        weights = config.model.weights
    return ""


def _trains_on_all_of(data: DataConfig, name: str, root: Path) -> bool:
    """Check whether a run trained on the dataset in `root` without holding out any of its pairs."""
    names = [trained for trained, _ in parse_mixture(data.train)]
    if name not in names or name in data.pictures_only:
        return False
    with_rule = [*names, *data.validation] if is_by_name(data.split) else names
    trained_root = parse_roots(data.root, names)[name]
    holds_out = by_name(data.split, with_rule, "data.split").get(name)
    return not holds_out and trained_root is not None and trained_root.resolve() == root.resolve()
