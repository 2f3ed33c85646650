"""Training reports which classes `class-weight` selects."""

import re

import pytest

from semraft.config import LossConfig
from semraft.config.term import parse_term
from semraft.training.checks.weighted_classes import describe_weighted_classes
from tests.unit.data.yard import COMMON, OWN, open_yard


@pytest.mark.parametrize(
    ("classes", "chosen", "expected"),
    [
        (COMMON, "person:3", "weight 3 for 'rider' (5.73 %), 'person' (4.69 %); no added"),
        (COMMON, "person+rider:0", "weight 1 for 'person' (4.69 %); no added"),
        (OWN, "Things", "weight 1 for 'worker' (4.69 %); no added"),
        (OWN, "worker+car:5", "'forklift' (3.65 %); no pixel of 'car'"),
    ],
)
def test_the_line_gives_the_weights_and_the_fractions(tmp_path, classes, chosen, expected):
    loss = LossConfig(terms=(parse_term(f"class-weight:1,classes={chosen}"),))
    (line,) = describe_weighted_classes(loss, [open_yard(tmp_path, classes)])
    assert expected in line


@pytest.mark.parametrize("option", ["classes", "where"])
def test_classes_with_a_comma_are_shown_with_a_plus_sign(option):
    with pytest.raises(ValueError, match=re.escape(f"{option}=car+person")):
        parse_term(f"class-weight:1,{option}=car,person")
