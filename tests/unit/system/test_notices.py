"""The wording that messages share."""

import pytest

from semraft.system.notices import join_some, limit_lines


@pytest.mark.parametrize(
    ("texts", "total", "expected"),
    [("", 0, ""), ("ab", 0, "a, b"), ("abcde", 0, "a, b and 3 more"), ("a", 4, "a and 3 more")],
)
def test_the_first_texts_are_listed_and_the_rest_are_counted(texts, total, expected):
    assert join_some(list(texts), 2, total) == expected


def test_a_last_line_counts_the_lines_that_are_left_out():
    assert limit_lines(list("ab"), 2) == ["a", "b"]
    assert limit_lines(list("abcde"), 2) == ["a", "b", "and 3 more"]
