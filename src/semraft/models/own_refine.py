"""The call of a `refine` that a program has given to a RAFT.

It is usually an override of the iterations. But programs could use that name for anything before RAFT had the
method, and they must keep working. Only if the call fails are the two distinguished. The error always reaches
the caller, either as it is or in a warning.
"""

import inspect
import traceback
from collections.abc import Iterable
from functools import partial
from types import CodeType
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from semraft.models.refinement import EncodedPair, Refinement
from semraft.notices import warn
from semraft.sample import Prediction


def call_own_refine(network: Any, pair: EncodedPair) -> Iterable[Refinement] | None:
    """Call a network's `refine`. If it has another purpose, warn and return None."""
    member = network.refine
    if isinstance(member, nn.Module) or not callable(member):
        _warn_of_bypass(network, f"it is a {type(member).__name__}")
        return None
    try:
        results = member(pair)
    except (TypeError, AttributeError) as error:
        if _makes_refinements(member, network, set()) or not _expects_other_input(member, pair, error):
            raise
        _warn_of_bypass(network, _quote(error))
        return None
    if isinstance(results, Iterable):
        return results
    returned = f"returned {type(results).__name__}"
    if _makes_refinements(member, network, set()):
        raise TypeError(f"refine {returned}: yield a semraft.Refinement after each iteration")
    _warn_of_bypass(network, f"it {returned}")
    return None


def _warn_of_bypass(network: nn.Module, reason: str) -> None:
    if not torch.compiler.is_compiling():
        warn(
            f"{type(network).__name__}.refine gave no Refinements for an EncodedPair ({reason}), so RAFT's "
            "own iterations run instead: correct it, or rename it if it has another purpose"
        )


def _quote(error: Exception) -> str:
    """Return the first line of an error, with its place in the called method."""
    places = [f"{frame.filename}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)[1:2]]
    return ": ".join([*places, type(error).__name__, *str(error).splitlines()[:1]])


def _expects_other_input(member: Any, pair: EncodedPair, error: TypeError | AttributeError) -> bool:
    """Return whether a method needs other arguments, or used the pair as a tensor, array or prediction."""
    try:
        inspect.signature(member).bind(pair)
    except TypeError:
        return True
    if isinstance(error, AttributeError):
        return error.obj is pair and any(
            hasattr(kind, str(error.name)) for kind in (Tensor, np.ndarray, Prediction)
        )
    # A TypeError has no field for the rejected type. Followed by a dot, the type only names a method.
    name = type(pair).__name__
    return name in str(error) and f"{name}." not in str(error)


def _makes_refinements(member: Any, network: nn.Module, visited: set[object]) -> bool:
    """Return whether a function, or one that it calls, creates a `Refinement` or calls RAFT's `refine`.

    An override has no other source for its results, and a program from before that method has neither.
    """
    member = member.func if isinstance(member, partial) else member
    if not inspect.isroutine(member):
        return False
    function = inspect.unwrap(getattr(member, "__func__", member))
    if not inspect.isfunction(function) or function in visited:
        return False
    visited.add(function)
    if str(function.__module__).startswith(("semraft.", "torch.")):
        return function.__name__ == "refine"
    names = _names_in(function.__code__)
    scope = {**function.__globals__, **inspect.getclosurevars(function).nonlocals}
    if "Refinement" in names and "Refinement" not in scope:  # It is read from a module.
        return True
    used = [scope.get(name, inspect.getattr_static(network, name, None)) for name in names]
    if "refine" in names:
        used += _inherited_refines(function, network, names)
    return any(value is Refinement or _makes_refinements(value, network, visited) for value in used)


def _inherited_refines(function: Any, network: nn.Module, names: set[str]) -> list[object]:
    """Return the methods `refine` that a function reaches through `super` or the name of a base class."""
    owners: list[Any] = [kind for kind in type(network).__mro__ if "refine" in vars(kind)]
    methods = [kind.refine for kind in owners if kind.__name__ in names]
    caller = inspect.getclosurevars(function).nonlocals.get("__class__")
    if caller is not None and isinstance(network, caller):
        methods.append(getattr(super(caller, network), "refine", None))
    return methods


def _names_in(code: CodeType) -> set[str]:
    """Return the attributes and outer variables that code reads, also in comprehensions and lambdas."""
    inner = [_names_in(constant) for constant in code.co_consts if isinstance(constant, CodeType)]
    return {*code.co_names, *code.co_freevars}.union(*inner)
