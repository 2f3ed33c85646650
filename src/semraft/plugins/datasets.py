"""Wrappers that validate the datasets of plugins and make them usable in loader workers."""

from dataclasses import dataclass, replace
from pathlib import Path
from types import ModuleType
from typing import Any

import numpy as np

from semraft.data.checks.sample_checks import find_sample_fault
from semraft.data.datasets.pairs import read_whole
from semraft.data.stills import has_one_frame
from semraft.plugins.class_ids import without_stale_ids, without_unused_classes
from semraft.plugins.folders import ADDED_FOLDERS
from semraft.plugins.loading import Plugin, import_in_worker
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowDataset, FlowSample, Pair
from semraft.storage.user_code import PluginError, locate, report_errors
from semraft.system.notices import option
from semraft.system.workers import PackedFunction

_FUNCTIONS = ("read", "read_window", "hide", "origin")
"""The fields of a FlowDataset that hold functions."""


class PluginIndex:
    """The index function of a plugin's dataset, which checks every sample that is read from the dataset.

    Unlike the built-in ones, it may be called without a root. An entry that is no function is a PluginError.
    """

    needs_root = False

    def __init__(self, plugin: Plugin, name: str, index: object) -> None:
        if not callable(index):
            where, kind = plugin.locate_entry("DATASETS", name), type(index).__name__
            raise PluginError(f"{where}: dataset {name!r} must be a function of (root, split), got {kind}")
        self.plugin, self.name, self.index = plugin, name, index
        self.__doc__ = (index.__doc__ or f"from the plugin {plugin.name}").strip()

    def __call__(self, root: Path | None, split: str) -> FlowDataset:
        subject = f"dataset {self.name!r}"
        where = locate(self.index, self.plugin.locate_entry("DATASETS", self.name))
        roots = f"{option('root')} or {option('data.root')}"
        action = f"opening {subject}" if root else f"opening {subject} without a root ({roots})"
        with report_errors(where, action, (DamagedFile,), self.plugin.file):
            dataset = self.index(root, split)
        if not isinstance(dataset, FlowDataset):
            raise PluginError(f"{where}: {subject} returned {type(dataset).__name__}; expected a FlowDataset")
        pairs = tuple(dataset.pairs)
        if not all(isinstance(pair, Pair) for pair in pairs):
            raise PluginError(f"{where}: the pairs of {subject} must be instances of semraft.sample.Pair")
        if len({pair.id for pair in pairs}) < len(pairs):
            raise PluginError(f"{where}: the pairs of {subject} must have unique ids")
        if unknown := set(dataset.provides) - set(OPTIONAL_FIELDS):
            known = ", ".join(OPTIONAL_FIELDS)
            raise PluginError(
                f"{where}: {subject} provides unknown field {min(unknown)!r}: choose from {known}"
            )
        if _has_stale_window_reader(dataset):
            dataset = replace(dataset, read_window=None)
        functions: dict[str, Any] = {
            field: _DatasetFunction(self, root, split, field, dataset)
            for field in _FUNCTIONS
            if getattr(dataset, field) is not None
        }
        pairs = tuple(
            replace(pair, files={role: Path(path) for role, path in pair.files.items()}) for pair in pairs
        )
        # Runs refer to a dataset by its key in DATASETS, whatever name the function gave it.
        provides = frozenset(dataset.provides)
        checked = replace(dataset, name=self.name, split=split, pairs=pairs, provides=provides, **functions)
        return without_unused_classes(checked)


def _has_stale_window_reader(dataset: FlowDataset) -> bool:
    """Return whether a plugin replaced a built-in `read`, which training would bypass in `read_window`."""
    reader = getattr(dataset.read_window, "func", dataset.read_window)
    is_built_in = getattr(reader, "__module__", "").startswith("semraft.")
    return is_built_in and getattr(dataset.read, "func", None) is not read_whole


@dataclass(frozen=True, slots=True)
class _DatasetFunction:
    """One function of a plugin's dataset, which reports errors with their line and can always be pickled."""

    index: PluginIndex
    root: Path | None
    split: str
    field: str
    dataset: FlowDataset

    def __call__(self, *arguments: Any) -> Any:
        function, subject = getattr(self.dataset, self.field), f"dataset {self.index.name!r}"
        where = locate(function, locate(self.index.index))
        if isinstance(arguments[0], Pair):
            subject = f"pair {arguments[0].id!r} of {subject}"
        with report_errors(where, f"reading {subject}", (DamagedFile, OSError), self.index.plugin.file):
            result = function(*arguments)
        if self.field != "read":
            return result
        if fault := find_sample_fault(result, self.dataset.provides):
            raise PluginError(f"{where}: {subject}: {fault}")
        result = without_stale_ids(result, self.dataset.classes, self.index.name)
        return _normalize(result, arguments[0], self.index.name, self.dataset.sparse)

    def __reduce__(self) -> tuple[Any, ...]:
        # A spawned loader worker has not imported the plugin, and closures cannot be pickled. The worker
        # therefore opens the dataset again.
        plugin, where = self.index.plugin, (self.index.name, self.root, self.split, self.field)
        if plugin.module.__name__ != "__main__" and hasattr(plugin.module, "__file__"):
            return _reopen, (plugin.name, *where, ADDED_FOLDERS.copy())
        # The worker must not run the user's script, and cannot run a notebook.
        return _reopen_packed, (PackedFunction(self.index.index), plugin.file, *where)


def _reopen(
    source: str,
    name: str,
    root: Path | None,
    split: str,
    field: str,
    folders: dict[Path, list[str]] | None = None,
) -> Any:
    plugin = import_in_worker(source, folders or {})
    return getattr(PluginIndex(plugin, name, plugin.parts["DATASETS"][name])(root, split), field)


def _reopen_packed(
    index: PackedFunction[object], file: str, name: str, root: Path | None, split: str, field: str
) -> Any:
    plugin = Plugin(name=file, sha256="", module=ModuleType("__main__"), parts={})
    return getattr(PluginIndex(plugin, name, index)(root, split), field)


def _normalize(sample: FlowSample, pair: Pair, dataset: str, sparse: bool) -> FlowSample:
    """Apply the conventions of built-in readers: contiguous arrays, and zero flow at invalid pixels."""
    arrays: dict[str, Any] = {
        name: np.require(array, requirements=("C", "W"))
        for name in ("image1", "image2", "flow", "valid", *OPTIONAL_FIELDS)
        if (array := getattr(sample, name)) is not None
    }
    if pair.is_still and has_one_frame(sample):
        arrays["image2"] = arrays["image1"]  # Evaluation recognizes a still image by this identity.
    for flow, valid in (("flow", "valid"), ("backward_flow", "backward_valid")):
        if flow in arrays and valid in arrays:
            arrays[flow] = np.where(arrays[valid][..., None], arrays[flow], np.float32(0))
    return replace(
        sample, id=pair.id, scene=pair.scene, dataset=dataset, sparse=sparse or sample.sparse, **arrays
    )
