"""The call of a `refine` that a program has given to a RAFT.

It is usually an override of the iterations. But programs could use that name for anything before RAFT had the
method, and they must keep working. Only if the call fails are the two distinguished. The error always reaches
the caller, either as it is or in a warning.
"""

import inspect
import traceback
from collections.abc import Iterable
from contextlib import suppress
from operator import attrgetter
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from semraft.models.refinement import EncodedPair, Refinement, WatchedPair, watch_as
from semraft.sample import Prediction
from semraft.system.notices import warn


class _DescribedPair(WatchedPair):
    """A pair that describes itself as a tensor does, so that an override gets past such a mistake.

    It has no tensor's values, so a method that expects a flow still fails before it can use one.
    """

    device = property(attrgetter("image1.device"))
    dtype = property(attrgetter("image1.dtype"))
    is_cuda = property(attrgetter("image1.is_cuda"))
    ndim = property(attrgetter("image1.ndim"))
    shape = property(attrgetter("image1.shape"))
    size = property(attrgetter("image1.size"))


def call_own_refine(network: Any, pair: EncodedPair) -> Iterable[Refinement] | None:
    """Call a network's `refine`. If it has another purpose, warn and return None."""
    member = network.refine
    if isinstance(member, nn.Module) or not callable(member):
        _warn_of_bypass(network, f"it is a {type(member).__name__}")
        return None
    try:
        results = member(pair)
    except (TypeError, AttributeError) as error:
        if not _expects_other_input(member, pair, error) or _acts_as_override(member, pair):
            raise
        _warn_of_bypass(network, _quote(error))
        return None
    if isinstance(results, Iterable):
        return results
    _warn_of_bypass(network, f"it returned {type(results).__name__}")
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


def _acts_as_override(member: Any, pair: EncodedPair) -> bool:
    """Call a method again with a `_DescribedPair`, and return whether it iterates or gives a `Refinement`."""
    described = watch_as(_DescribedPair, pair)
    with suppress(Exception), torch.no_grad():  # The caller reports the error of the first call.
        if isinstance(next(iter(member(described))), Refinement):
            return True
    return described.is_start_read
