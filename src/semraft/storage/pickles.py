"""Unpickling of the dataclasses that earlier releases pickled, with other fields or in other modules.

Up to release 0.19.0, a frozen dataclass with slots was pickled as a list of values without names. A new field
must therefore be the last one, and every new field needs a default.
"""

import pickle
from dataclasses import MISSING, fields
from typing import IO, Any

INSERTED_FIELDS: dict[tuple[str, int], tuple[str, ...]] = {
    ("DataConfig", 20): ("train_split", "validate_on_train", "augment_by_dataset"),
    ("DataConfig", 22): ("augment_by_dataset",),
    ("Estimate", 4): ("errors_px", "backward_flow"),
    ("Evaluation", 6): ("precision", "num_updates", "finish", "unlike_validation", "training_overlap"),
    ("Evaluation", 10): ("training_overlap", "zero_flow_epe", "photometric_errors", "objects", "fast"),
    ("Evaluation", 16): ("start", "common_settings"),
    ("FlowBatch", 16): ("occluded_by_flow",),
    ("FlowDataset", 9): ("hide",),
    ("LossConfig", 6): ("occluded",),
    ("ModelConfig", 7): ("freeze",),
    ("OptimConfig", 7): ("micro_batch", "restarts"),
    ("OptimConfig", 9): ("micro_batch",),
    ("RunConfig", 20): ("clearml_project", "kernels", "deterministic"),
    ("WorldConfig", 5): ("clear_interval_s",),
}
"""Maps a dataclass and the length of its list of values to the fields that were inserted since.

Fields that were appended need no entry.
"""
REMOVED_FIELDS: dict[str, dict[str, int]] = {
    "FlowDataset": {"has_native_strata": 17},
    "Pair": {"ignores_orientation": 5},
    "Recipe": {"superseded_by": 4},
    "Study": {"superseded_by": 15},
}
"""Maps a dataclass to the fields that it has lost, and each of these to its position in a list of values."""
MOVED_MODULES = {
    "semraft.data.shapes.shapes_dataset": "semraft.data.synthetic.shapes.shapes_dataset",
    "semraft.data.taxonomy": "semraft.data.labels.taxonomy",
    "semraft.data.world.world_dataset": "semraft.data.synthetic.world.world_dataset",
    "semraft.describe.description": "semraft.data.describe.description",
    "semraft.drive.motions": "semraft.inference.estimator.tracking.motions",
    "semraft.drive.objects.instances": "semraft.sample.instances",
    "semraft.drive.objects.motions": "semraft.inference.estimator.tracking.motions",
    "semraft.frames": "semraft.data.frames",
    "semraft.geometry.camera": "semraft.sample.geometry.camera",
    "semraft.geometry.deferred": "semraft.sample.geometry.deferred",
    "semraft.geometry.types": "semraft.sample.geometry.types",
    "semraft.inference.objects.instances": "semraft.sample.instances",
    "semraft.kernels.conv2d": "semraft.ops.kernels.conv2d",
    "semraft.objects.instances": "semraft.sample.instances",
    "semraft.scene_types": "semraft.sample.geometry.types",
    "semraft.sequence.motions": "semraft.inference.estimator.tracking.motions",
    "semraft.sequence.stream": "semraft.inference.stream.stream",
    "semraft.training.evaluate": "semraft.evaluation.evaluate",
    "semraft.video.adaptation.adapt": "semraft.training.adaptation",
    "semraft.video.drive.objects.motions": "semraft.inference.estimator.tracking.motions",
    "semraft.video.sequence.predict_files": "semraft.inference.predict_files",
    "semraft.video.sequence.result": "semraft.inference.stream.result",
    "semraft.video.sequence.stream": "semraft.inference.stream.stream",
    "semraft.video.sequence.writers.overlay": "semraft.inference.writers.overlay",
}
"""Maps each module that old pickles name to the module that has its classes and functions."""
MOVED_NAMES = {
    ("semraft.data.files.packed", "_read_part"): ("semraft.data.files.packed", "read_packed_part"),
    ("semraft.inference", "FramePair"): ("semraft.data.frames", "FramePair"),
}
"""Maps the module and the name of a class or function that has left a module which still exists."""


class Unpickler(pickle.Unpickler):
    """An unpickler that finds the classes and functions that have moved since a pickle was written."""

    def find_class(self, module: str, name: str) -> Any:
        """Return what a pickle names, from its present module."""
        module, name = MOVED_NAMES.get((module, name), (module, name))
        return super().find_class(MOVED_MODULES.get(module, module), name)


def load(file: IO[bytes]) -> Any:
    """Read a pickle of any release from an open file. As with `pickle.load`, the file can run any code."""
    return Unpickler(file).load()


def accepts_old_pickles[Class: type](kind: Class) -> Class:
    """Let a dataclass pickle its fields by name, and fill in the fields that a pickle lacks.

    A base class could not do this, because `dataclass` gives a frozen class with slots its own methods.
    """
    if "__getstate__" in vars(kind):
        kind.__getstate__ = _named_values  # type: ignore[assignment, method-assign]
    kind.__setstate__ = _restore  # type: ignore[attr-defined]
    return kind


def _named_values(record: Any) -> dict[str, Any]:
    return {field.name: getattr(record, field.name) for field in fields(record)}


def _restore(record: Any, state: Any) -> None:
    """Set the pickled fields of a dataclass, and give the others their defaults."""
    kind = type(record)
    base = next(base for base in kind.__mro__ if vars(base).get("__setstate__") is _restore)
    values = _values_by_name(kind, base, state)
    for name in REMOVED_FIELDS.get(base.__name__, ()):
        values.pop(name, None)
    for field in fields(record):
        if field.name in values:
            continue
        if field.default is not MISSING:
            values[field.name] = field.default
        elif field.default_factory is not MISSING:
            values[field.name] = field.default_factory()
    try:
        for name, value in values.items():
            object.__setattr__(record, name, value)
    except AttributeError:
        raise ValueError(f"this {kind.__name__} was pickled by a later release: update semraft") from None


def _values_by_name(kind: type, base: type, state: Any) -> dict[str, Any]:
    """Convert a pickled state: a dict, a pair of dicts for `__dict__` and the slots, or a list of values."""
    if isinstance(state, dict):
        return dict(state)
    if isinstance(state, tuple):
        attributes, slots = state
        return {**(attributes or {}), **slots}
    names = [field.name for field in fields(base)]
    for name, position in REMOVED_FIELDS.get(base.__name__, {}).items():
        names.insert(position, name)
    # The fields of a user's subclass follow the fields that its base class had in that release.
    of_subclass = [field.name for field in fields(kind)[len(fields(base)) :]]
    count = len(state) - len(of_subclass)
    absent = INSERTED_FIELDS.get((base.__name__, count), ())
    of_base = [name for name in names if name not in absent]
    if count > len(of_base):
        raise ValueError(
            f"this {kind.__name__} was pickled with fields that semraft does not have: create it again"
        )
    return dict(zip(of_base[:count] + of_subclass, state, strict=True))
