"""Find a network's state dict in a checkpoint that other training code wrote."""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import accumulate
from typing import Any

from torch import Tensor, nn

from semraft.system.notices import join_some, warn

WRAPPERS = ("model", "state_dict", "model_state_dict", "model_state", "net", "network", "module")
"""The usual keys of the state dict. They are preferred to others, such as the key of a moving average."""
PREFIXES = ("_orig_mod.", "_checkpoint_wrapped_module.", "_fsdp_wrapped_module.")
"""What torch.compile and other wrappers insert into the names of tensors, at any depth."""
RAFT_ANCHORS = ("context_encoder.", "cnet.")
"""In every layout of RAFT and SEA-RAFT, some names begin with one of these."""
MAX_DEPTH = 4
"""The number of nested dicts that are searched. It is limited, because a dict may contain itself."""


def unwrap_state_dict(source: Mapping[str, Any], anchors: Collection[str] = RAFT_ANCHORS) -> dict[str, Any]:
    """Extract a network's state dict from a checkpoint, without the prefix of any enclosing modules.

    Args:
        source: A state dict, or a dict that holds one at any key.
        anchors: Beginnings of the network's own names. Whatever precedes them is the prefix.

    Raises:
        ValueError: The checkpoint holds several networks.
    """
    for _ in range(MAX_DEPTH):
        if keys := _keys_of_network(source, anchors):
            key = _only(keys)
            _report_other_networks(source, key, anchors)
            source = source[key]
    state = {plain_name(str(name)): value for name, value in source.items()}
    prefixes = {prefix for name in state if (prefix := _prefix_of(name, anchors)) is not None}
    if not prefixes or "" in prefixes:
        return state
    prefix = _only(sorted(prefixes))
    if others := [name for name in state if not name.startswith(prefix) and isinstance(state[name], Tensor)]:
        warn(f"the network's weights are under {prefix!r}; not loaded: {shorten(others)}")
    return {name.removeprefix(prefix): value for name, value in state.items() if name.startswith(prefix)}


def with_names_of(module: nn.Module, state_dict: Mapping[str, Any]) -> Mapping[str, Any]:
    """Find a module's weights in a checkpoint, and give them the module's own names.

    The checkpoint may also belong to the part of a wrapper that holds all of its parameters.
    """
    present = module.state_dict()
    module_names = {plain_name(name): name for name in present}
    if state_dict.keys() == present.keys():
        return state_dict
    tensors = unwrap_state_dict(state_dict, [max(module_names, key=len)] if module_names else [])
    parameters = [plain_name(name) for name, _ in module.named_parameters()]
    if parameters and tensors.keys().isdisjoint(parameters):
        prefixes = accumulate(f"{part}." for part in parameters[0].split(".")[:-1])
        for prefix in (prefix for prefix in prefixes if all(name.startswith(prefix) for name in parameters)):
            inner = {name.removeprefix(prefix) for name in module_names if name.startswith(prefix)}
            anchor = max(inner, key=len)
            with suppress(ValueError):  # A short name, such as `weight`, may fit several layers.
                if anchor in (found := unwrap_state_dict(state_dict, [anchor])):
                    outer = {n: present[own] for n, own in module_names.items() if not n.startswith(prefix)}
                    tensors = outer | {prefix + name: value for name, value in found.items()}
                    break
    return {module_names.get(name, name): value for name, value in tensors.items()}


def _keys_of_network(source: Mapping[Any, Any], anchors: Collection[str]) -> list[Any]:
    """Return the keys that lead to the network's state dict, or none if `source` is that dict."""
    # A usual key may also hold settings, or the weights of another network.
    usual = [key for key in WRAPPERS if _has_tensors(source.get(key))]
    for depth in range(MAX_DEPTH):
        if keys := [key for key in usual if _has_anchor(source[key], anchors, depth)]:
            return keys[:1]
    if _has_anchor(source, anchors):
        return []
    for depth in range(MAX_DEPTH):
        if keys := [key for key, value in source.items() if _has_anchor(value, anchors, depth)]:
            return keys
    return usual[:1]


def _report_other_networks(source: Mapping[Any, Any], loaded: object, anchors: Collection[str]) -> None:
    """Warn of further weights of the network, such as their moving average."""
    if "semraft" in source:  # Its key "model" holds the weights that were validated.
        return
    others = [
        repr(key)
        for key, value in source.items()
        if value is not source[loaded] and any(_has_anchor(value, anchors, n) for n in range(MAX_DEPTH))
    ]
    if others:
        warn(
            f"the checkpoint's weights under {loaded!r} are loaded, and not the weights under "
            f"{shorten(others)}: to use these, save them by themselves"
        )


def plain_name(name: str) -> str:
    """Remove what wrappers have inserted into the name of a tensor."""
    return re.sub("|".join(map(re.escape, PREFIXES)), "", name)


def _prefix_of(name: str, anchors: Collection[str]) -> str | None:
    places = [place for anchor in anchors if (place := f".{name}".find(f".{anchor}")) >= 0]
    return name[: min(places)] if places else None


def _has_tensors(state: object, depth: int = MAX_DEPTH) -> bool:
    values = state.values() if isinstance(state, Mapping) and depth else ()
    return any(isinstance(value, Tensor) or _has_tensors(value, depth - 1) for value in values)


def _has_anchor(state: object, anchors: Collection[str], depth: int = 0) -> bool:
    """Return whether a dict, or one that is nested `depth` levels inside it, has a tensor of the network."""
    if not isinstance(state, Mapping):
        return False
    if depth:
        return any(_has_anchor(value, anchors, depth - 1) for value in state.values())
    return any(
        isinstance(value, Tensor) and _prefix_of(plain_name(str(name)), anchors) is not None
        for name, value in state.items()
    )


def _only(keys: list[Any]) -> Any:
    if len(keys) > 1:
        raise ValueError(
            f"the checkpoint holds several networks ({shorten(keys)}): save one of them by itself"
        )
    return keys[0]


def shorten(keys: Any, count: int = 8) -> str:
    """List the first `count` names in sorted order, and count the rest."""
    return join_some(sorted(map(str, keys)), count)
