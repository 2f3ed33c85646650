"""An edit of a plugin's file changes only the parts that can depend on it."""

import pytest

from semraft.storage.code_digests import entry_digest

SOURCE = """
import torch
from semraft.config import with_terms

torch.manual_seed(1)
SCALE = 2
unused = setattr(torch, "flag", 3)

def helper(flow):
    return SCALE * flow.abs()

def first(inputs):
    return helper(inputs.flows)

def second(inputs):
    return inputs.flows.square()

TERMS = {"first": Term(values=first, needs=()), "second": Term(values=second)}
variants = {"first": with_terms(base, "first:4")}
study = Study(variants=variants)
"""


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        (".abs()", ".sqrt()", ["first"]),
        ("SCALE = 2", "SCALE = 5", ["first"]),
        ("needs=()", "needs=('labels1',)", ["first"]),
        (".square()", ".exp()", ["second"]),
        ("manual_seed(1)", "manual_seed(2)", ["first", "second"]),
        ('"flag", 3', '"flag", 4', ["first", "second"]),
        ("TERMS = {", "helper = abs\nTERMS = {", ["first"]),
        ('"first:4")}', '"first:4"), "more": with_terms(base, "second:1")}', []),
        (
            "TERMS = {",
            'def third(inputs):\n    return helper(inputs)\nTERMS = {"third": Term(values=third), ',
            [],
        ),
    ],
)
def test_an_edit_changes_the_digests_of_the_terms_that_it_reaches(old, new, changed):
    def digest(source, name):
        return entry_digest(source.encode(), ("TERMS",), "TERMS", name)

    edited = SOURCE.replace(old, new)
    assert [name for name in ("first", "second") if digest(edited, name) != digest(SOURCE, name)] == changed
