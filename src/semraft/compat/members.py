"""Programs that used a name on a network before semraft gave the network a member of that name."""

import inspect
from collections.abc import Mapping
from typing import Any

_SET_LAST = ("correlation", "recompute", "_has_checked_range")
"""The attributes that RAFT's constructor set last in release 0.6.0, after `unit_features`."""


class YieldingMember:
    """A method or property that gives way to a layer or an attribute of the same name.

    Otherwise a method would hide such a layer, and a property would refuse the assignment. semraft's own code
    reads these members through private names.
    """

    def __init__(self, name: str, member: Any) -> None:
        self.name = name
        self.member = member
        self.__doc__ = member.__doc__

    def __get__(self, network: Any, kind: type | None = None) -> Any:
        if network is not None and self.name in network._modules:
            return network._modules[self.name]
        # torch.compile cannot trace `property.__get__`.
        if network is not None and isinstance(self.member, property) and self.member.fget is not None:
            return self.member.fget(network)
        return self.member.__get__(network, kind)


def replaces_refine(member: Any) -> bool:
    """Return whether the `refine` of a RAFT is meant as its iterations, and is not a program's own part."""
    code = getattr(inspect.unwrap(member), "__code__", None)
    if code is None:
        return False
    is_generator = bool(code.co_flags & inspect.CO_GENERATOR)
    return is_generator or "pair" in code.co_varnames or "refine" in code.co_names


def in_stored_order(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Order the attributes of a RAFT as the keys of finished jobs have them. Others keep their order."""
    names = list(attributes)
    if {"unit_features", *_SET_LAST} <= attributes.keys():
        names = [name for name in names if name not in _SET_LAST]
        after = names.index("unit_features") + 1
        names[after:after] = _SET_LAST
    return {name: attributes[name] for name in names}
