"""Check the types and shapes of semraft's functions with beartype, in their first calls.

The count begins again with each quick test and with each file. The extended tests of a file share one count,
because they repeat the same thousands of calls. Checking every call takes as long as the training itself, so
only `make test-all` does that.
"""

import inspect
import math
from collections import Counter
from collections.abc import Callable
from dataclasses import is_dataclass
from functools import cache, partial, wraps
from typing import Any, ForwardRef, ParamSpecArgs, ParamSpecKwargs, get_args

import jaxtyping
from beartype import BeartypeConf, beartype
from jaxtyping import jaxtyped

CHECKED_CALLS = 2
"""The number of calls per function that are checked after each `check_again`."""

_calls: Counter[str] = Counter()

# On Windows, NumPy has two types for a 32-bit integer, and jaxtyping knows only one of their names.
for _kind in (jaxtyping.Int32, jaxtyping.Int, jaxtyping.Integer):
    _kind.dtypes += ("intc",)
for _kind in (jaxtyping.UInt32, jaxtyping.Integer):
    _kind.dtypes += ("uintc",)


def limit_checks(every_call: bool = False) -> None:
    """Replace the decorator that jaxtyping's import hook puts on semraft's functions and classes."""
    limit = math.inf if every_call else CHECKED_CALLS
    jaxtyping.jaxtyped = lambda typechecker: partial(_in_first_calls, typechecker=typechecker, limit=limit)


def check_again() -> None:
    """Enable the checks of all functions again, as at the start of a test."""
    _calls.clear()


def _in_first_calls(function: Any, typechecker: Callable[..., Any], limit: float) -> Any:
    if inspect.isclass(function):
        if is_dataclass(function) and "__init__" in vars(function):
            function.__init__ = _in_first_calls(function.__init__, typechecker, limit)
        return function
    if function.__name__ == "find_spec":  # A check imports modules, which would call an import hook again.
        return function
    name = f"{function.__module__}:{function.__qualname__}"
    if _calls[name] >= limit:  # A nested function is decorated whenever its definition runs.
        return function
    # Building the checks is slow, and most functions that a process defines are never called.
    with_checks = cache(partial(jaxtyped, function, typechecker=typechecker))
    if any(map(_has_quotes, function.__annotations__.values())):
        with_checks()  # What a quoted annotation means depends on the time at which it is read.

    @wraps(function)
    def counted(*arguments: Any, **options: Any) -> Any:
        __tracebackhide__ = True
        if _calls[name] >= limit or jaxtyping.config.jaxtyping_disable:
            return function(*arguments, **options)
        _calls[name] += 1
        return with_checks()(*arguments, **options)

    return counted


def _has_quotes(hint: Any) -> bool:
    return isinstance(hint, str | ForwardRef) or any(map(_has_quotes, get_args(hint)))


def checked(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function with a type check. This is the type checker for `--jaxtyping-packages`.

    jaxtyping passes two stubs for each function of semraft. The first has the annotations of the arguments,
    and returns `Any`. The second also has the return annotation, and returns the function's result.
    """
    return_hint = function.__annotations__.get("return", Any)
    signature = cache(partial(inspect.signature, function))  # Most functions are never called.

    def check_call(*arguments: Any, **options: Any) -> None:
        if return_hint is Any:
            _check_arguments(signature().bind(*arguments, **options))
        else:
            _check(function(*arguments, **options), return_hint)

    return check_call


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
