"""Check the types and shapes of semraft's functions with beartype, in their first calls of each test.

Checking every call takes as long as the training itself, so only `make test-all` does that.
"""

import inspect
import sys
from collections import Counter
from collections.abc import Callable
from functools import cache, partial
from typing import Any, ParamSpecArgs, ParamSpecKwargs

from beartype import BeartypeConf, beartype

CHECKED_CALLS = 5
"""The number of calls per function that are checked in each test."""

_calls: Counter[str] = Counter()
_unchecked: list[Any] = []


def checked(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function with a type check. This is the type checker for `--jaxtyping-packages`.

    jaxtyping passes two stubs for each function of semraft. The first has the annotations of the arguments,
    and returns `Any`. The second also has the return annotation, and returns the function's result.
    """
    name = f"{function.__module__}:{function.__qualname__}"
    return_hint = function.__annotations__.get("return", Any)
    signature = cache(partial(inspect.signature, function))  # Most functions are never called.

    def counted(*arguments: Any, **options: Any) -> None:
        _calls[name] += 1
        if _calls[name] > 2 * CHECKED_CALLS:  # Properties and nested functions cannot be left unchecked.
            return
        # The command-line options are derived from the annotations.
        if _calls[name] == 2 * CHECKED_CALLS and not name.startswith("semraft.cli"):
            _leave_unchecked(function)
        if return_hint is Any:
            _check_arguments(signature().bind(*arguments, **options))
        else:
            _check(function(*arguments, **options), return_hint)

    return counted


def _check_arguments(call: inspect.BoundArguments) -> None:
    for name, given in call.arguments.items():
        parameter = call.signature.parameters[name]
        hint = parameter.annotation
        if hint is parameter.empty or isinstance(hint, ParamSpecArgs | ParamSpecKwargs):
            continue
        values = [given]
        if parameter.kind is parameter.VAR_POSITIONAL:
            values = given
        elif parameter.kind is parameter.VAR_KEYWORD:
            values = given.values()
        for value in values:
            _check(value, hint)


def _check(value: Any, hint: Any) -> None:
    try:
        check = _shared_check(hint)
    except TypeError:  # The hint is not hashable.
        check = _build_check(hint)
    check(value)


def _build_check(hint: Any) -> Callable[[Any], Any]:
    def check(value: Any) -> hint:  # Some hints, such as TypeGuard, are valid only for a result.
        return value

    return beartype(check, conf=BeartypeConf(is_pep484_tower=True))  # An int is a float.


_shared_check = cache(_build_check)
"""Building a check takes milliseconds, so each hint has one for all functions."""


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
