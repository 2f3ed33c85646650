"""The type checker of jaxtyping's import hook, for the packages that pyproject.toml lists in `addopts`."""

import sys
from importlib.util import cache_from_source

import jaxtyping
from beartype import BeartypeConf, beartype
from jaxtyping import _import_hook, jaxtyped

CHECKS_ITS_OPTIONS = "semraft.models.running.settings"
"""This module rejects a user's unknown option itself, so the option must reach it."""


def typechecked(function):
    if function.__module__ == CHECKS_ITS_OPTIONS:
        return function
    return beartype(conf=BeartypeConf(is_pep484_tower=True))(function)  # An int is a float.


def jaxtyped_unless_wasted(typechecker):
    """Leave a nested function as it is while the checks are off, or if its signature has no shape.

    It is defined in each call of the outer function, and building its checks takes milliseconds.
    """

    def decorate(function):
        is_nested = "<locals>" in function.__qualname__
        if is_nested and (jaxtyping.config.jaxtyping_disable or not has_shapes(function)):
            return function
        return jaxtyped(function, typechecker=typechecker)

    return decorate


def has_shapes(function):
    hints = function.__annotations__.values()
    return any(isinstance(hint, type) and issubclass(hint, jaxtyping.AbstractArray) for hint in hints)


jaxtyping.jaxtyped = jaxtyped_unless_wasted

# On Windows, NumPy has two types for a 32-bit integer, and jaxtyping knows only one of their names.
for _kind in (jaxtyping.Int32, jaxtyping.Int, jaxtyping.Integer):
    _kind.dtypes += ("intc",)
for _kind in (jaxtyping.UInt32, jaxtyping.Integer):
    _kind.dtypes += ("uintc",)


class Loader(_import_hook._JaxtypingLoader):
    """jaxtyping's loader, which also accepts the module's name that Python 3.15 passes."""

    def source_to_code(self, data, path, fullname=None, *, _optimize=-1):
        return super().source_to_code(data, path, _optimize=_optimize)


def cache_with_checks(path, _debug_override, *, optimization):
    """Drop the argument that jaxtyping still passes, and that Python 3.15 has removed."""
    return cache_from_source(path, optimization=optimization)


if sys.version_info >= (3, 15):
    _import_hook._JaxtypingLoader = Loader
    _import_hook.cache_from_source = cache_with_checks
