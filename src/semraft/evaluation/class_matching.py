"""The classes on which a decoder is scored, when its list may differ from that of the ground truth."""

from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from semraft.ops.class_lists import Lookup, background_of, find_class, make_lookup, quote_names
from semraft.ops.classes import CLASSES
from semraft.sample import ClassList, NamedClass


class Matching(NamedTuple):
    """The scored classes, and the conversion of the ground truth and of the prediction to their ids."""

    names: tuple[str, ...]
    of_truth: Lookup
    of_prediction: Lookup
    notes: tuple[str, ...]
    """A sentence for each difference between the two lists."""


class _ScoredNames(NamedTuple):
    """The name under which each class is scored. A class that no rule has matched is absent."""

    predicted: dict[NamedClass, str]
    labeled: dict[NamedClass, str]


@lru_cache(maxsize=64)
def match_classes(predicted: ClassList, labeled: ClassList) -> Matching:
    """Match the classes of a decoder with those of a dataset, as docs/reference/conventions.md states."""
    names = _match_by_name(predicted, labeled)
    names = _merge_common_classes(names, predicted, labeled)
    names = _fill_with_background(names, predicted, labeled)
    names = _count_rest_as_errors(names, labeled)
    ids = {name: number for number, name in enumerate(dict.fromkeys(names.labeled.values()))}
    return Matching(
        names=tuple(ids),
        of_truth=make_lookup(ids[names.labeled[entry]] for entry in labeled),
        of_prediction=make_lookup(
            ids[names.predicted[entry]] if entry in names.predicted else None for entry in predicted
        ),
        notes=tuple(_describe(names, predicted)),
    )


def _match_by_name(predicted: ClassList, labeled: ClassList) -> _ScoredNames:
    """Rule 1: Classes with the same name are the same class."""
    namesakes = {entry: other for entry in predicted if (other := _namesake(entry, labeled))}
    return _ScoredNames(
        predicted={entry: other.name for entry, other in namesakes.items()},
        labeled={other: other.name for other in namesakes.values()},
    )


def _merge_common_classes(names: _ScoredNames, predicted: ClassList, labeled: ClassList) -> _ScoredNames:
    """Rule 2: If the lists divide a common class differently, its parts are scored as one class."""
    merged = _ScoredNames(dict(names.predicted), dict(names.labeled))
    # Where the lists disagree on the common class of a name, the labels decide.
    common_of = {entry: (_namesake(entry, labeled) or entry).common for entry in predicted}
    for common in CLASSES:
        labeled_parts = [entry for entry in labeled if entry.common == common.id]
        predicted_parts = [entry for entry in predicted if common_of[entry] == common.id]
        predicts_each_part = len(labeled_parts) > 1 and all(part in names.labeled for part in labeled_parts)
        if labeled_parts and predicted_parts and not predicts_each_part:
            name = labeled_parts[0].name if len(labeled_parts) == 1 else common.name
            merged.labeled.update(dict.fromkeys(labeled_parts, name))
            merged.predicted.update(dict.fromkeys(predicted_parts, name))
    return merged


def _fill_with_background(names: _ScoredNames, predicted: ClassList, labeled: ClassList) -> _ScoredNames:
    """Rule 3: A class without a counterpart counts as the other list's background."""
    if (number := background_of(labeled)) is not None:
        # Such labels name only the classes that matter, so none of these becomes the decoder's background.
        name = names.labeled.get(labeled[number], labeled[number].name)
        return names._replace(predicted=dict.fromkeys(predicted, name) | names.predicted)
    # If the lists share no class, everything would be background, which would score 100 %.
    if (number := background_of(predicted)) is not None and names.labeled:
        name = names.predicted.get(predicted[number], predicted[number].name)
        return _ScoredNames(
            predicted=names.predicted | {predicted[number]: name},
            labeled=dict.fromkeys(labeled, name) | names.labeled,
        )
    return names


def _count_rest_as_errors(names: _ScoredNames, labeled: ClassList) -> _ScoredNames:
    """Rule 4: Any other labeled class is scored by itself, and any other prediction matches no class."""
    of_labels = {entry: names.labeled.get(entry, entry.name) for entry in labeled}
    of_predictions = {entry: name for entry, name in names.predicted.items() if name in of_labels.values()}
    return _ScoredNames(of_predictions, of_labels)


def _describe(names: _ScoredNames, predicted: ClassList) -> Iterator[str]:
    yield from _describe_renamed("labeled", names.labeled)
    yield from _describe_renamed("predicted", names.predicted)
    if unknown := [entry for entry, name in names.labeled.items() if name not in names.predicted.values()]:
        yield f"The decoder cannot predict {quote_names(unknown)}."
    if extra := [entry for entry in predicted if entry not in names.predicted]:
        yield f"The labels lack {quote_names(extra)}, so these predictions count as errors."


def _namesake(entry: NamedClass, classes: ClassList) -> NamedClass | None:
    number = find_class(classes, entry.name)
    return None if number is None else classes[number]


def _describe_renamed(kind: str, scored_as: dict[NamedClass, str]) -> list[str]:
    members: dict[str, list[NamedClass]] = {}
    for entry, name in scored_as.items():
        if entry.name != name:
            members.setdefault(name, []).append(entry)
    return [f"{name!r} includes the {kind} {quote_names(entries)}." for name, entries in members.items()]
