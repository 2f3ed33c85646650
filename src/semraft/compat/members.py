"""The order of a network's attributes in the keys of jobs that earlier releases finished."""

from collections.abc import Mapping
from typing import Any

_SET_LAST = ("correlation", "recompute", "_has_checked_range")
"""The attributes that RAFT's constructor set last in release 0.6.0, after `unit_features`."""


def in_stored_order(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Order the attributes of a RAFT as the keys of finished jobs have them. Others keep their order."""
    names = list(attributes)
    if {"unit_features", *_SET_LAST} <= attributes.keys():
        names = [name for name in names if name not in _SET_LAST]
        after = names.index("unit_features") + 1
        names[after:after] = _SET_LAST
    return {name: attributes[name] for name in names}
