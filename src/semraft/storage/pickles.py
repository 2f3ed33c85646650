"""Unpickling of dataclasses that an earlier release pickled with fewer fields.

A frozen dataclass with slots is pickled as a list of values without names, so a new field must be the last
one. Every new field needs a default.
"""

from dataclasses import MISSING, fields
from typing import Any, TypeVar

Class = TypeVar("Class", bound=type)

INSERTED_FIELDS: dict[tuple[str, int], tuple[str, ...]] = {
    ("DataConfig", 20): ("train_split", "validate_on_train", "augment_by_dataset"),
    ("DataConfig", 22): ("augment_by_dataset",),
    ("Evaluation", 10): ("training_overlap", "zero_flow_epe", "photometric_errors", "objects", "fast"),
    ("Evaluation", 16): ("start", "common_settings"),
    ("FlowBatch", 16): ("occluded_by_flow",),
    ("ModelConfig", 7): ("freeze",),
    ("OptimConfig", 9): ("micro_batch",),
    ("RunConfig", 20): ("clearml_project", "kernels", "deterministic"),
    ("WorldConfig", 5): ("clear_interval_s",),
}
"""Maps a dataclass and its number of fields in an old pickle to the fields that were inserted since.

Fields that were appended need no entry.
"""


def accepts_old_pickles(kind: Class) -> Class:
    """Give a dataclass a `__setstate__` that fills in the fields that a pickle lacks.

    A base class could not do this, because `dataclass` gives a frozen class with slots its own method.
    """
    # A frozen dataclass with slots generates this method, which mypy does not know.
    kind.__setstate__ = _restore  # type: ignore[attr-defined]
    return kind


def _restore(record: Any, state: Any) -> None:
    """Set the pickled fields of a dataclass, and give the others their defaults."""
    values = _values_by_name(type(record), state)
    for field in fields(record):
        if field.name in values:
            continue
        if field.default is not MISSING:
            values[field.name] = field.default
        elif field.default_factory is not MISSING:
            values[field.name] = field.default_factory()
    for name, value in values.items():
        object.__setattr__(record, name, value)


def _values_by_name(kind: type, state: Any) -> dict[str, Any]:
    """Convert a pickled state: a dict, a pair of dicts for `__dict__` and the slots, or a list of values."""
    if isinstance(state, dict):
        return dict(state)
    if isinstance(state, tuple):
        attributes, slots = state
        return {**(attributes or {}), **slots}
    if len(state) > len(fields(kind)):
        raise ValueError(f"this {kind.__name__} was pickled by a later release: update semraft")
    # The fields of a user's subclass follow the fields that its base class had in that release.
    base = next(base for base in kind.__mro__ if vars(base).get("__setstate__") is _restore)
    of_subclass = [field.name for field in fields(kind)[len(fields(base)) :]]
    count = len(state) - len(of_subclass)
    absent = INSERTED_FIELDS.get((base.__name__, count), ())
    of_base = [field.name for field in fields(base) if field.name not in absent]
    return dict(zip(of_base[:count] + of_subclass, state, strict=True))
