"""The classes to which `class-weight` adds weight in the data of a run, checked before the first step."""

from collections.abc import Sequence

import numpy as np

from semraft.config import LossConfig, RunConfig
from semraft.config.class_names import ALL_THINGS
from semraft.data.labels.native_classes import count_id_pairs
from semraft.losses.chosen_classes import class_weight_tables, describe_choices, unknown_names
from semraft.ops.class_lists import advise_common_classes, join_lists
from semraft.sample import ClassList, DamagedFile, FlowDataset, spread
from semraft.system.notices import option

TERM = "class-weight"
SEARCHED_PAIRS = 300
"""The largest number of pairs per dataset that are read in search of one weighted pixel."""


def named_classes(config: LossConfig) -> str | None:
    """Return the option `classes` of the run's term `class-weight`, or None if it is not given."""
    texts = (term.options.get("classes") for term in config.terms if term.name == TERM)
    return next((str(text) for text in texts if text is not None), None)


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
    if config.data.classes == "common":
        require_kept_classes(config, ())
    if any(_has_weighted_pixel(dataset, text) for dataset in datasets):
        return
    searched = sum(min(len(dataset), SEARCHED_PAIRS) for dataset in datasets)
    wanted_classes = "a person or a vehicle" if text == ALL_THINGS else f"the classes {text}"
    advice = advise_common_classes(native) if text == ALL_THINGS else ""
    cause = f" ({advice})" if advice else ""
    raise ValueError(
        f"loss term {TERM!r}: no pixel with ground-truth flow shows {wanted_classes} in {searched} pairs of "
        f"{' and '.join(dataset.name for dataset in datasets)}{cause}: remove the term, or set its option "
        f"classes= to some of {describe_choices(native)}"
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
    """Search evenly spaced pairs for a pixel that has both ground truth and a weight."""
    of_common, of_native = map(np.array, class_weight_tables(text, dataset.classes))
    for index in spread(range(len(dataset)), SEARCHED_PAIRS):
        try:
            sample = dataset[index]
        except DamagedFile:  # The loader reports or skips it.
            continue
        if dataset.hide:
            sample = dataset.hide(sample)
        labels, class_ids = count_id_pairs(sample.labels1, sample.class_ids1, sample.valid).nonzero()
        native = of_native[class_ids]
        if (np.where(np.isnan(native), of_common[labels], native) > 0).any():
            return True
    return False
