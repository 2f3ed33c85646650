"""The classes on which a decoder is scored, when its list may differ from that of the ground truth."""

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


@lru_cache(maxsize=64)
def match_classes(predicted: ClassList, labeled: ClassList) -> Matching:
    """Match the classes of a decoder with those of a dataset.

    Classes are matched by their names. Where the lists divide a common class differently, its parts are
    merged. A class without a counterpart counts as the other list's background, or else as an error. A
    labeled class is always an error if the labels have a background, or if the lists share no class.
    """
    namesakes = [_namesake(entry, labeled) for entry in predicted]
    # Each dict maps a class to the name under which it is scored.
    of_prediction = {entry: other.name for entry, other in zip(predicted, namesakes, strict=True) if other}
    of_truth = {entry: entry.name for entry in labeled if entry in namesakes}
    for common in CLASSES:
        true = [entry for entry in labeled if entry.common == common.id]
        found = [
            one for one, other in zip(predicted, namesakes, strict=True) if (other or one).common == common.id
        ]
        is_distinguished = len(true) > 1 and all(entry in namesakes for entry in true)
        if true and found and not is_distinguished:
            name = true[0].name if len(true) == 1 else common.name
            of_truth |= dict.fromkeys(true, name)
            of_prediction |= dict.fromkeys(found, name)

    rest = None
    # Labels with a background name only the classes that matter, and a lone background would score 100 %.
    has_rest = bool(of_truth) and background_of(labeled) is None
    if has_rest and (background := background_of(predicted)) is not None:
        rest = of_prediction.setdefault(predicted[background], predicted[background].name)
    of_truth = {entry: of_truth.get(entry, rest or entry.name) for entry in labeled}
    if (background := background_of(labeled)) is not None:
        of_prediction = dict.fromkeys(predicted, of_truth[labeled[background]]) | of_prediction

    ids = {name: number for number, name in enumerate(dict.fromkeys(of_truth.values()))}
    of_prediction = {entry: name for entry, name in of_prediction.items() if name in ids}
    notes = [*_describe_renamed("labeled", of_truth), *_describe_renamed("predicted", of_prediction)]
    if unknown := [entry for entry, name in of_truth.items() if name not in of_prediction.values()]:
        notes.append(f"The decoder cannot predict {quote_names(unknown)}.")
    if extra := [entry for entry in predicted if entry not in of_prediction]:
        notes.append(f"The labels lack {quote_names(extra)}, so these predictions count as errors.")
    return Matching(
        names=tuple(ids),
        of_truth=make_lookup(ids[of_truth[entry]] for entry in labeled),
        of_prediction=make_lookup(
            None if entry in extra else ids[of_prediction[entry]] for entry in predicted
        ),
        notes=tuple(notes),
    )


def _namesake(entry: NamedClass, classes: ClassList) -> NamedClass | None:
    number = find_class(classes, entry.name)
    return None if number is None else classes[number]


def _describe_renamed(kind: str, scored_as: dict[NamedClass, str]) -> list[str]:
    members: dict[str, list[NamedClass]] = {}
    for entry, name in scored_as.items():
        if entry.name != name:
            members.setdefault(name, []).append(entry)
    return [f"{name!r} includes the {kind} {quote_names(entries)}." for name, entries in members.items()]
