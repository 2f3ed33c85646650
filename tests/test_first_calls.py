"""Shapes are checked in every quick test, however often a function was called before."""

import builtins
import math
import subprocess
import sys
from pathlib import Path
from types import ModuleType
from typing import Literal

import numpy as np
import pytest
from jaxtyping import Float, TypeCheckError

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


@first_calls.checked
def shorten(
    rows: Float[np.ndarray, " N"], *others: Float[np.ndarray, " N"], cut: int = 0, **scales: float
) -> Float[np.ndarray, " N"]:
    return rows[cut:]


@pytest.mark.parametrize(
    ("others", "options", "named"),
    [
        ([np.zeros(4)], {}, "parameter others"),
        ([], {"cut": 0.5}, "parameter cut"),
        ([], {"scale": "2"}, "parameter scales"),
        ([], {"cut": 1}, "return value"),
    ],
)
def test_all_arguments_and_the_result_share_their_sizes(others: list, options: dict, named: str) -> None:
    shorten(np.zeros(3), np.zeros(3), scale=2)
    with pytest.raises(TypeCheckError, match=named):
        shorten(np.zeros(3), *others, **options)


@pytest.mark.extended
def test_the_fixtures_of_clusters_do_not_import_semraft_before_the_checks_are_limited() -> None:
    """pytest loads the conftest.py of a named folder first, and a checked import hook would never return."""
    code = "import sys, tests.cluster.conftest, tests.slurm.conftest; assert 'semraft' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], cwd=Path(__file__).parents[1], check=True)


def test_a_function_that_a_check_calls_is_not_checked_again(monkeypatch) -> None:
    """While a plugin loads, beartype's own imports call the import hook of semraft."""
    original = builtins.__import__

    def hook(name: str | Literal[b"a hint without a cached check"], *arguments) -> ModuleType:
        return original(name, *arguments)

    def count(names: list[Literal["only", "here"]]) -> int:
        return len(names)

    checked_count = first_calls._in_first_calls(count, math.inf)
    with monkeypatch.context() as patch:
        patch.setattr(builtins, "__import__", first_calls._in_first_calls(hook, math.inf))
        assert checked_count(["only"]) == 1
        with pytest.raises(TypeCheckError):
            checked_count(["other"])
