"""Check the types and shapes of semraft's functions with beartype, in their first calls.

The count begins again with each quick test and with each file. The extended tests of a file share one count,
because they repeat the same thousands of calls. Checking every call takes as long as the training itself, so
only `make test-all` does that.
"""

import inspect
import math
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import is_dataclass
from functools import cache, partial, wraps
from types import SimpleNamespace
from typing import Any, ForwardRef, ParamSpecArgs, ParamSpecKwargs, get_args, get_type_hints

import jaxtyping
from beartype import BeartypeConf, beartype
from beartype.roar import BeartypeCallHintViolation
from jaxtyping import AbstractArray, TypeCheckError, jaxtyped
from numpy.typing import ArrayLike

CHECKED_CALLS = 2
"""The number of calls per function that are checked after each `check_again`."""

_calls: dict[str, int] = {}
_is_checking = ContextVar("is_checking", default=False)
"""beartype's import statements call a plugin's import hook, whose own check would recurse without end."""

# On Windows, NumPy has two types for a 32-bit integer, and jaxtyping knows only one of their names.
for _kind in (jaxtyping.Int32, jaxtyping.Int, jaxtyping.Integer):
    _kind.dtypes += ("intc",)
for _kind in (jaxtyping.UInt32, jaxtyping.Integer):
    _kind.dtypes += ("uintc",)


def limit_checks(every_call: bool = False) -> None:
    """Replace the decorator that jaxtyping's import hook puts on semraft's functions and classes."""
    limit = math.inf if every_call else CHECKED_CALLS
    # The hook's `typechecker` imports `tests` in each call, which is very slow while a plugin is loading.
    jaxtyping.jaxtyped = lambda typechecker: partial(_in_first_calls, limit=limit)


def check_again() -> None:
    """Enable the checks of all functions again, as at the start of a test."""
    _calls.clear()


def _in_first_calls(function: Any, limit: float) -> Any:
    if inspect.isclass(function):
        if is_dataclass(function) and "__init__" in vars(function):
            function.__init__ = _in_first_calls(function.__init__, limit)
        return function
    if function.__name__ == "find_spec":  # A check imports modules, which would call an import hook again.
        return function
    name = f"{function.__module__}:{function.__qualname__}"
    if _calls.get(name, 0) >= limit:  # A nested function is decorated whenever its definition runs.
        return function
    # Building the checks is slow, and most functions that a process defines are never called.
    with_checks = cache(partial(checked, function))
    if any(map(_has_quotes, function.__annotations__.values())):
        with_checks()  # What a quoted annotation means depends on the time at which it is read.

    @wraps(function)
    def counted(*arguments: Any, **options: Any) -> Any:
        __tracebackhide__ = True
        calls = _calls.get(name, 0)
        if calls >= limit or jaxtyping.config.jaxtyping_disable or _is_checking.get():
            return function(*arguments, **options)
        _calls[name] = calls + 1
        return with_checks()(*arguments, **options)

    return counted


def _has_quotes(hint: Any) -> bool:
    return isinstance(hint, str | ForwardRef) or any(map(_has_quotes, get_args(hint)))


def checked(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function with a check of its arguments and its result, which share the sizes of their axes.

    jaxtyping's own wrapper compiles two stubs for each function, and binds the arguments several times.
    """
    signature = inspect.signature(function)
    namespace = getattr(function, "__globals__", {})
    hints = {name: _resolve(hint, namespace) for name, hint in function.__annotations__.items()}

    def check(name: str, value: Any) -> None:
        token = _is_checking.set(True)
        try:
            _check(value, hints.get(name, Any))
        except BeartypeCallHintViolation as error:
            part = "the return value" if name == "return" else f"the parameter {name}"
            raise TypeCheckError(f"{part} of {function.__qualname__} has a wrong type or shape") from error
        finally:
            _is_checking.reset(token)

    @wraps(function)
    def check_call(*arguments: Any, **options: Any) -> Any:
        __tracebackhide__ = True
        with jaxtyped("context"):
            for name, given in signature.bind(*arguments, **options).arguments.items():
                for value in _values_of(signature.parameters[name], given):
                    check(name, value)
            result = function(*arguments, **options)
            check("return", result)
        return result

    return check_call


def _resolve(hint: Any, namespace: dict[str, Any]) -> Any:
    """Evaluate the quoted parts of a hint. One that names something undefined allows any value."""
    if isinstance(hint, ParamSpecArgs | ParamSpecKwargs):
        return Any
    if not _has_quotes(hint):
        return hint
    try:
        holder = SimpleNamespace(__annotations__={"value": hint})
        return get_type_hints(holder, namespace, include_extras=True)["value"]
    except (NameError, AttributeError, TypeError):
        return Any


def _values_of(parameter: inspect.Parameter, given: Any) -> Iterable[Any]:
    if parameter.kind is parameter.VAR_KEYWORD:
        return given.values()
    return given if parameter.kind is parameter.VAR_POSITIONAL else [given]


def _check(value: Any, hint: Any) -> None:
    if hint is Any or (type(hint) in (type, type(AbstractArray)) and isinstance(value, hint)):
        return
    if isinstance(value, tuple) and hint in (ArrayLike, ArrayLike | None):
        value = list(value)  # At run time, NumPy's protocol requires `__reversed__`, which a tuple lacks.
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
