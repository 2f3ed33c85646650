"""Shapes are checked in every test, however often a function was called before."""

import numpy as np
import pytest
from jaxtyping import TypeCheckError

from semraft.ops.color import flow_to_color
from tests import first_calls


def test_a_wrong_shape_is_refused_in_the_first_calls_of_a_test() -> None:
    right, wrong = np.zeros((4, 5, 2), np.float32), np.zeros((4, 5, 3), np.float32)
    with pytest.raises(TypeCheckError):
        flow_to_color(wrong)
    for _ in range(first_calls.CHECKED_CALLS + 1):
        flow_to_color(right)
    first_calls.check_again()
    with pytest.raises(TypeCheckError):
        flow_to_color(wrong)
