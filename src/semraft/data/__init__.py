"""Datasets and their loading: file formats, video decoding, label tables, synthetic scenes, augmentation."""

import functools
import os
import warnings
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

from semraft.config import ShapesConfig, WorldConfig
from semraft.config.data import MADE as MADE
from semraft.config.data import WITH_IDS as WITH_IDS
from semraft.config.data import IdTable
from semraft.data import torch_data as torch_data  # This import lets DataLoader collate samples.
from semraft.data.datasets import (
    camvid,
    flying_chairs,
    flying_things,
    flying_things_subset,
    hd1k,
    kitti,
    kitti_raw,
    own_files,
    sintel,
    spring,
    viper,
    virtual_kitti,
)
from semraft.data.files import packed
from semraft.data.incomplete import keep_incomplete
from semraft.data.stills import declare_stills
from semraft.data.synthetic.shapes import shapes_dataset as shapes_scenes
from semraft.data.synthetic.world import world_dataset
from semraft.sample import OPTIONAL_FIELDS, FlowDataset
from semraft.storage.pack_layout import is_pack
from semraft.storage.paths import optional_path, user_path
from semraft.storage.user_code import describe_missing
from semraft.system.notices import SemraftWarning


def _accepting_strings(index: Callable[..., FlowDataset]) -> Callable[..., FlowDataset]:
    """Return an index function that also accepts its root as a string."""

    @functools.wraps(index)
    def open_root(root: str | os.PathLike[str], *arguments: Any, **options: Any) -> FlowDataset:
        return index(user_path(root), *arguments, **options)

    return open_root


_ON_DISK: dict[str, Callable[..., FlowDataset]] = {
    "viper": viper.index,
    "virtual-kitti": virtual_kitti.index,
    "kitti": kitti.index,
    "kitti-2012": kitti.index_2012,
    "kitti-raw": kitti_raw.index,
    "kitti-raw-moving": kitti_raw.index_moving,
    "flying-chairs": flying_chairs.index,
    "flying-things": flying_things.index,
    "flying-things-clean": flying_things.index_clean,
    "flying-things-subset": flying_things_subset.index,
    "sintel": sintel.index,
    "sintel-final": sintel.index_final,
    "hd1k": hd1k.index,
    "spring": spring.index,
    "camvid": camvid.index,
    "files": own_files.index,
}
DATASETS: dict[str, Callable[..., FlowDataset]] = {
    **{name: _accepting_strings(index) for name, index in _ON_DISK.items()},
    "world": world_dataset.index,
    "shapes": shapes_scenes.index,
}
"""The index function of each dataset. It takes the root and the split, or for the datasets in MADE a
configuration and the split. The first line of its docstring describes the dataset in listings."""
_BUILT_IN = dict(DATASETS)

WITH_TEST_SPLIT = ("camvid", "files")
"""The datasets whose `test` split has ground truth."""


def kind_of(name: str) -> str:
    """Return the key of a dataset in DATASETS. A name such as `files-night` is another folder of `files`."""
    return "files" if name.startswith("files-") and name not in DATASETS else name


def is_built_in(name: str) -> bool:
    """Return whether semraft's own code reads a dataset. A plugin may use the name of a built-in one."""
    kind = kind_of(name)
    return kind in _BUILT_IN and DATASETS.get(kind) is _BUILT_IN[kind]


def needs_root(name: str) -> bool:
    """Return whether a dataset requires a root folder. A plugin's dataset may not need one."""
    return name not in MADE and getattr(DATASETS.get(name), "needs_root", True)


def open_dataset(
    name: str,
    root: str | os.PathLike[str] | None,
    split: str,
    world: WorldConfig,
    shapes: ShapesConfig | None = None,
    label_table: IdTable | None = None,
    may_be_empty: bool = False,
    required: Collection[str] = OPTIONAL_FIELDS,
) -> FlowDataset:
    """Index a split of a dataset. The files of the returned pairs exist and are not empty.

    Args:
        root: The folder of the dataset. `world` and `shapes` need none.
        split: `train` or `val`, or `test` for the datasets in WITH_TEST_SPLIT.
        world: The configuration of `world`.
        shapes: The configuration of `shapes`. Default: `ShapesConfig()`.
        label_table: The table of the ids in the label files, if it is not the dataset's usual one.
        may_be_empty: Return a dataset without usable pairs instead of raising. `problems` lists the reasons.
        required: The optional roles for whose missing file a built-in dataset leaves a pair out.

    Raises:
        ValueError: The name or split is unknown, the root lacks the dataset's folders, or no pair is usable.
    """
    if kind_of(name) != name:
        dataset = open_dataset("files", root, split, world, shapes, label_table, may_be_empty, required)
        return replace(dataset, name=name)
    if name not in DATASETS:
        raise ValueError(describe_missing("dataset", name, (), list(DATASETS)))
    index = DATASETS[name]
    splits = ("train", "val", "test") if is_built_in(name) and name in WITH_TEST_SPLIT else ("train", "val")
    if split not in splits:
        raise ValueError(f"split: expected {' or '.join(map(repr, splits))}, got {split!r} for {name}")
    if name in MADE:
        return index(world if name == "world" else shapes or ShapesConfig(), split)
    root = optional_path(root)
    if root is None and needs_root(name):
        raise ValueError(f"{name}: no root was given: pass the folder that the dataset was unpacked into")
    if root is not None and not root.is_dir():
        raise ValueError(f"{name}: the root {root} is not a folder")
    if root is not None and is_pack(root):
        if label_table:
            raise ValueError(
                f"{root} is a packed dataset with mapped labels: pass the label table to `semraft data pack`"
            )
        dataset = packed.index(name, root, split)
    elif is_built_in(name):
        dataset = index(root, split, *([label_table] if label_table and name in WITH_IDS else []))
        dataset = keep_incomplete(dataset, required)
    else:
        dataset = declare_stills(index(root, split))
    if not dataset.pairs and not may_be_empty:
        why = "its folders exist, but no file is named like a first frame or a flow"
        if dataset.problems:
            examples = ", ".join(f"{bad.path} ({bad.kind})" for bad in dataset.problems[:3])
            why = f"{len(dataset.problems)} files are missing or empty, for example {examples}"
        raise ValueError(f"{name}: {root} has no usable {split} pair; {why}")
    return dataset


def find_split(name: str, root: str | os.PathLike[str] | None, split: str) -> FlowDataset | None:
    """Index a split that the user has not asked for, without its warnings. Return None if it is absent."""
    with warnings.catch_warnings(action="ignore", category=SemraftWarning):
        try:
            return open_dataset(name, root, split, WorldConfig())
        except ValueError, OSError:
            return None
