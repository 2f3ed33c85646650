"""The classes to which `class-weight` adds weight in the data of a run, checked before the first step."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence

import numpy as np

from semraft.config import LossConfig, RunConfig
from semraft.config.class_names import ALL_THINGS, parse_class_weights
from semraft.data.labels.native_classes import count_id_pairs
from semraft.losses.chosen_classes import (
    class_weight_tables,
    describe_choices,
    unknown_names,
)
from semraft.ops.class_lists import COMMON_LIST, MAX_NAMED, advise_common_classes, join_lists
from semraft.sample import IGNORE_LABEL, ClassList, DamagedFile, FlowDataset, spread
from semraft.system.notices import join_some, option

TERM = "class-weight"
SEARCHED_PAIRS = 300
"""The largest number of pairs per dataset that are read in search of one weighted pixel."""
COUNTED_PAIRS = 20
"""The number of pairs per dataset from which the fractions of the classes are estimated."""

_Ids = tuple[int, int]
"""The common label and the native class id of a pixel."""


def named_classes(config: LossConfig) -> str | None:
    """Return the option `classes` of the run's term `class-weight`, or None if it is not given."""
    texts = (term.options.get("classes") for term in config.terms if term.name == TERM)
    return next((str(text) for text in texts if text is not None), None)


def check_weighted_classes(config: RunConfig, datasets: Sequence[FlowDataset]) -> None:
    """Raise a ValueError if `class-weight` names an unknown class, or would find no pixel to weight."""
    if not _weights_ground_truth(config.loss):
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


def describe_weighted_classes(config: LossConfig, datasets: Sequence[FlowDataset]) -> Iterator[str]:
    """Yield one line per dataset with the weight of each of its classes and their fractions of the pixels."""
    if not _weights_ground_truth(config):
        return
    text = named_classes(config) or ALL_THINGS
    for dataset in datasets:
        counted = list(_count_pixels(dataset, COUNTED_PAIRS))
        if pixels := sum(counted, Counter[_Ids]()):
            yield (
                f"{TERM} on {dataset.name}, with the fractions of the pixels in {len(counted)} pairs: "
                f"{_describe_weights(pixels, text, dataset.classes)}"
            )


def _describe_weights(pixels: Counter[_Ids], text: str, native: ClassList) -> str:
    by_weight: dict[float, Counter[str]] = {}
    for ids, count in pixels.items():
        by_weight.setdefault(_weight_of(ids, text, native), Counter())[_name_of(ids, native)] += count
    parts = []
    for weight, classes in sorted(by_weight.items(), reverse=True):
        listed = [f"{name} ({100 * count / pixels.total():.3g} %)" for name, count in classes.most_common()]
        amount = f"weight {weight:g}" if weight else "no added weight"
        parts.append(f"{amount} for {join_some(listed, MAX_NAMED)}")
    absent = [
        repr(name)
        for name, weight in parse_class_weights(text).items()
        if weight and not any(_weight_of(ids, name, native) for ids in pixels)
    ]
    if absent:
        parts.append(f"no pixel of {', '.join(absent)}")
    return "; ".join(parts)


def _weights_ground_truth(config: LossConfig) -> bool:
    return any(term.name == TERM and term.labels != "decoder" for term in config.terms)


def _has_weighted_pixel(dataset: FlowDataset, text: str) -> bool:
    counted = _count_pixels(dataset, SEARCHED_PAIRS)
    return any(_weight_of(ids, text, dataset.classes) for pixels in counted for ids in pixels)


def _count_pixels(dataset: FlowDataset, max_pairs: int) -> Iterator[Counter[_Ids]]:
    """Count the pixels with ground truth by their ids, in each of up to `max_pairs` evenly spaced pairs."""
    for index in spread(range(len(dataset)), max_pairs):
        try:
            sample = dataset[index]
        except DamagedFile:  # The loader reports or skips it.
            continue
        if dataset.hide:
            sample = dataset.hide(sample)
        table = count_id_pairs(sample.labels1, sample.class_ids1, sample.valid)
        yield Counter(
            {
                (label, class_id): int(table[label, class_id])
                for label, class_id in np.argwhere(table).tolist()
            }
        )


def _weight_of(ids: _Ids, text: str, native: ClassList) -> float:
    label, class_id = ids
    of_common, of_native = class_weight_tables(text, native)
    return next((weight for weight in (of_native[class_id], of_common[label]) if not math.isnan(weight)), 0)


def _name_of(ids: _Ids, native: ClassList) -> str:
    label, class_id = ids
    if class_id < len(native):
        return repr(native[class_id].name)
    return "unlabeled pixels" if label == IGNORE_LABEL else repr(COMMON_LIST[label].name)
