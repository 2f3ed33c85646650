"""A list of classes in a loss term gets a message that shows its syntax."""

import re

import pytest

from semraft.config.term import parse_term


@pytest.mark.parametrize("option", ["classes", "where"])
def test_classes_with_a_comma_are_shown_with_a_plus_sign(option):
    with pytest.raises(ValueError, match=re.escape(f"{option}=car+person")):
        parse_term(f"class-weight:1,{option}=car,person")
