"""The wording that messages share."""

import pytest

from semraft.notices import join_some


@pytest.mark.parametrize(
    ("texts", "total", "expected"),
    [("", 0, ""), ("ab", 0, "a, b"), ("abcde", 0, "a, b and 3 more"), ("a", 4, "a and 3 more")],
)
def test_the_first_texts_are_listed_and_the_rest_are_counted(texts, total, expected):
    assert join_some(list(texts), 2, total) == expected
