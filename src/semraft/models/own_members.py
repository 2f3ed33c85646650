"""What happens when a program gives a network a member whose name semraft uses too."""

from functools import partial
from typing import Any, TypeVar, cast

import torch
from torch import nn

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
        # After a graph break, torch would rebuild a bound method through this descriptor, without end.
        if network is not None and torch.compiler.is_dynamo_compiling():
            return partial(self.member, network)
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
