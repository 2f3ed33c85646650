"""Labels that an ordinary program has changed give the right objects. Only `AMBIGUOUS` forms may not.

`python -m tests.property.test_label_laws 1000` tries that many seeds of each form, and prints the failures.
"""

import sys
import tempfile
import warnings
from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.masks.public_labels import KnownTable
from tests.property.label_forms import FORMS, Choices, deliver, draw_street
from tests.unit.inference.objects.drawn import SIZE

TOLERANCE_PX = 2
"""Labels at half the resolution move an edge by up to one of their pixels."""


def is_same(found, street, labels):
    if labels.ids is not None:
        pairs = np.unique(found.ids * (labels.ids.max() + 1) + labels.ids)
        has_same_parts = len(pairs) == len(np.unique(labels.ids)) == found.count + 1
        return has_same_parts and np.array_equal(found.ids > 0, labels.ids > 0)
    boxes = street.boxes if labels.boxes is None else labels.boxes
    if found.count != len(boxes):
        return False
    errors = np.abs(boxes[:, None] - found.boxes).max(axis=2)
    names = found.classes and [
        found.classes[at].replace("pedestrian", "person") for at in errors.argmin(axis=1)
    ]
    return errors.min(axis=1).max() <= TOLERANCE_PX and (not labels.has_names or names == street.names)


def try_seed(form, seed):
    """Return the outcome for one input, and the choices that made the input."""
    choices = Choices(seed)
    street = draw_street(choices.rng)
    labels = form(street, choices)
    with tempfile.TemporaryDirectory() as folder, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", SemraftWarning)
        warnings.filterwarnings("ignore", ".*columns are not used")  # This warning excuses nothing.
        objects = deliver(labels.objects, Path(folder), choices.pick)
        try:
            found = to_instances(objects, SIZE, KnownTable(labels.table))
        except ValueError as error:
            is_explained = "objects" in str(error) or folder in str(error)
            return "rejected" if is_explained else "wrong", choices
    if is_same(found, street, labels):
        return "same", choices
    return "warned" if caught else "wrong", choices


def is_allowed(outcome, choices):
    return outcome == "same" or (outcome != "wrong" and bool(choices.ambiguities))


@pytest.mark.extended
@pytest.mark.parametrize("form", FORMS)
def test_changed_labels_give_the_right_objects(form):
    results = [try_seed(form, seed) for seed in range(25)]
    assert [choices.made for outcome, choices in results if not is_allowed(outcome, choices)] == []
    assert any(not choices.ambiguities for _, choices in results)


@pytest.mark.parametrize(
    ("name", "seed", "outcome"),
    [("masks", 905260, "same"), ("class_map", 905048, "rejected")],
    ids=["a small mask that was divided by 255", "a class map with negative ringing"],
)
def test_rare_labels_are_not_misread(name, seed, outcome):
    (form,) = (form for form in FORMS if form.__name__ == name)
    assert try_seed(form, seed)[0] == outcome


def search(seeds):
    for form in FORMS:
        outcomes = Counter()
        for seed in range(seeds):
            outcome, choices = try_seed(form, seed)
            outcomes[outcome] += 1
            if not is_allowed(outcome, choices):
                print(form.__name__, seed, outcome, choices.made)
        print(form.__name__, dict(outcomes), flush=True)


if __name__ == "__main__":
    search(int(sys.argv[1]))
