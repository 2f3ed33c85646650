"""Check the types and shapes of semraft's functions with beartype, in their first calls of each test.

Checking every call takes as long as the training itself, so only `make test-all` does that.
"""

import sys
from collections import Counter
from collections.abc import Callable
from functools import cache
from typing import Any

from beartype import BeartypeConf, beartype

CHECKED_CALLS = 5
"""The number of calls per function that are checked in each test."""

_calls: Counter[str] = Counter()
_unchecked: list[Any] = []


def checked(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function with a type check. This is the type checker for `--jaxtyping-packages`.

    jaxtyping passes two stubs for each function of semraft. One has the annotations of the arguments, and the
    other also has the return annotation. Neither does anything else.
    """
    name = f"{function.__module__}:{function.__qualname__}"
    # Build the check lazily: most functions are never called, and building all checks takes seconds.
    check = cache(lambda: beartype(function, conf=BeartypeConf(is_pep484_tower=True)))  # An int is a float.

    def counted(*arguments: Any, **options: Any) -> Any:
        _calls[name] += 1
        if _calls[name] == 2 * CHECKED_CALLS and not name.startswith(
            "semraft.cli"
        ):  # The command-line options are derived from the annotations.
            _leave_unchecked(function)
        return check()(*arguments, **options)

    return counted


def check_again() -> None:
    """Enable the checks of all functions again, as at the start of a test."""
    _calls.clear()
    while _unchecked:
        _unchecked.pop().__no_type_check__ = False


def _leave_unchecked(function: Callable[..., Any]) -> None:
    """Make jaxtyping call a function without checks, if the function can be found by its name."""
    found: Any = sys.modules[function.__module__]
    for part in function.__qualname__.split("."):
        found = getattr(found, part, None)
    found = getattr(found, "__func__", found)  # Unwrap a class method.
    # Skip the outermost function, because `typing.get_type_hints` would find no types on it.
    while found := getattr(found, "__wrapped__", None):
        found.__no_type_check__ = True
        _unchecked.append(found)
