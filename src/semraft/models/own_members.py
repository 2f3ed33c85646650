"""What happens when a program gives a network a member whose name semraft uses too."""

import inspect
from collections.abc import Iterable
from typing import Any, TypeVar, cast

import numpy as np
from torch import Tensor, nn

from semraft.models.refinement import EncodedPair, Refinement
from semraft.sample import Prediction

Member = TypeVar("Member")


class _ReplaceableMember:
    """The descriptor of `replaceable`. It has no `__set__`, so an attribute of the instance comes first."""

    def __init__(self, member: Any) -> None:
        self.member = member
        self.__doc__ = member.__doc__

    def __set_name__(self, kind: type, name: str) -> None:
        self.name = name

    def __get__(self, network: Any, kind: type | None = None) -> Any:
        if network is not None and self.name in network._modules:
            return network._modules[self.name]
        # torch.compile cannot trace `property.__get__`.
        if network is not None and isinstance(self.member, property) and self.member.fget is not None:
            return self.member.fget(network)
        return self.member.__get__(network, kind)


def replaceable(member: Member) -> Member:
    """Let a method or a property give way to a program's layer or attribute of the same name.

    Programs could use these names before semraft did. A plain method would hide their layer, and a plain
    property would reject the assignment.
    """
    return cast(Member, _ReplaceableMember(member))


def reject_hidden_layer(network: nn.Module, name: str) -> None:
    """Raise a ValueError if a member of one of semraft's classes would hide a layer of this name."""
    owner = next((kind for kind in type(network).__mro__ if name in vars(kind)), object)
    if owner.__module__.startswith("semraft.") and not isinstance(vars(owner)[name], _ReplaceableMember):
        raise ValueError(
            f"{type(network).__name__} has a module `{name}`, which is reserved by semraft: rename it"
        )


def call_as_refine(member: object, pair: EncodedPair) -> Iterable[Refinement] | None:
    """Call a network's `refine` with a pair, or return None if it has another purpose and cannot take one."""
    if isinstance(member, nn.Module) or not callable(member):
        return None
    try:
        inspect.signature(member).bind(pair)
    except TypeError:
        return None
    try:
        results = member(pair)
    except (TypeError, AttributeError) as error:
        if _expects_a_flow(error, pair):
            return None
        raise
    return results if isinstance(results, Iterable) else None


def _expects_a_flow(error: TypeError | AttributeError, pair: EncodedPair) -> bool:
    """Return whether a method has failed because it used the pair as a tensor, an array or a prediction."""
    if isinstance(error, AttributeError):
        return error.obj is pair and any(
            hasattr(kind, str(error.name)) for kind in (Tensor, np.ndarray, Prediction)
        )
    # A TypeError has no field for the rejected type. Followed by a dot, the type only names a method.
    name = type(pair).__name__
    return name in str(error) and f"{name}." not in str(error)
