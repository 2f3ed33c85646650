"""The checks before the first step that the data has the classes to which `class-weight` adds weight."""

from collections.abc import Sequence
from contextlib import suppress

import numpy as np

from semraft.config import LossConfig, RunConfig
from semraft.losses.chosen_classes import (
    ALL_THINGS,
    class_weight_tables,
    describe_choices,
    unknown_names,
)
from semraft.notices import option
from semraft.ops.class_lists import join_lists
from semraft.sample import ClassList, DamagedFile, FlowDataset, FlowSample, spread

TERM = "class-weight"
SEARCHED_PAIRS = 300
"""The largest number of pairs per dataset that are read in search of one weighted pixel."""


def named_classes(config: LossConfig) -> str | None:
    """Return the option `classes` of the run's term `class-weight`, or None if it is not given."""
    given = (term.options.get("classes") for term in config.terms if term.name == TERM)
    return next((str(text) for text in given if text is not None), None)


def check_weighted_classes(config: RunConfig, datasets: Sequence[FlowDataset]) -> None:
    """Raise a ValueError if `class-weight` names an unknown class, or would find no pixel to weight."""
    if not any(term.name == TERM and term.labels != "decoder" for term in config.loss.terms):
        return
    text = named_classes(config.loss) or ALL_THINGS
    native = join_lists(dataset.classes for dataset in datasets)
    if unknown := unknown_names(text, native):
        raise ValueError(
            f"loss term {TERM!r}: unknown class {unknown[0]!r}: choose from {describe_choices(native)}"
        )
    if any(_has_weighted_pixel(dataset, text) for dataset in datasets):
        return
    searched = sum(min(len(dataset), SEARCHED_PAIRS) for dataset in datasets)
    what = "a person or a vehicle" if text == ALL_THINGS else f"the classes {text}"
    raise ValueError(
        f"loss term {TERM!r}: no pixel with ground-truth flow shows {what} in {searched} pairs of "
        f"{' and '.join(dataset.name for dataset in datasets)}: remove the term, or set its option classes= "
        f"to some of {describe_choices(native)}"
    )


def require_kept_classes(config: RunConfig, kept: ClassList) -> None:
    """Raise a ValueError if `class-weight` names a class that the run's batches do not tell apart."""
    if (text := named_classes(config.loss)) and (lost := unknown_names(text, kept)):
        remedy = f"choose from {describe_choices(kept)}"
        if config.data.classes == "common":
            remedy = f"remove {option('data.classes', 'common')}, or {remedy}"
        elif config.model.heads:
            remedy = f"pass {option('data.classes', 'native')}, or {remedy}"
        raise ValueError(f"loss term {TERM!r}: the run does not use the class {lost[0]!r}: {remedy}")


def _has_weighted_pixel(dataset: FlowDataset, text: str) -> bool:
    for index in spread(range(len(dataset)), SEARCHED_PAIRS):
        with suppress(DamagedFile):  # The loader reports or skips it.
            sample = dataset[index]
            if dataset.hide:
                sample = dataset.hide(sample)
            if _count_weighted_pixels(sample, text, dataset.classes):
                return True
    return False


def _count_weighted_pixels(sample: FlowSample, text: str, native: ClassList) -> int:
    """Count the pixels that have ground truth and a weight above 0."""
    weights = np.zeros(sample.valid.shape)
    tables = class_weight_tables(text, native)
    for ids, table in zip((sample.labels1, sample.class_ids1), tables, strict=True):
        if ids is not None:
            named = np.array(table)[ids]
            weights = np.where(np.isnan(named), weights, named)
    return int(np.count_nonzero(weights[sample.valid]))
