"""Recognition and strict checking of state dicts, and their conversion between layouts.

The public layouts differ from semraft's only in their tensor names. Heads and class conditioning exist only
in semraft's layout and are recognized by their tensors, which must be complete.
"""

import functools
import re
from collections.abc import Collection, Mapping
from pkgutil import resolve_name
from typing import Any, NamedTuple, get_args

import torch
from torch import Tensor

from semraft.config import Conditioning, Head
from semraft.config.architectures import ARCHITECTURES
from semraft.config.tensor_names import Layout
from semraft.models.backbone import Backbone
from semraft.models.class_outputs import stored_classes
from semraft.models.conditioning import conditioning_of
from semraft.models.heads import BACKBONE_DESCRIPTION, INTEGER_TENSORS, heads_of, is_of_head, read_text
from semraft.models.iterative import IterativeNetwork
from semraft.models.state_dicts import shorten
from semraft.ops.class_lists import COMMON_LIST
from semraft.sample import ClassList
from semraft.system.notices import option

CANDIDATES: tuple[tuple[Layout, str], ...] = tuple(
    (layout, arch)
    for arch, known in ARCHITECTURES.items()
    for layout in get_args(Layout)
    if layout in ("semraft", *known.layouts)
)
MAX_LISTED = 3
"""The number of tensors that a message names. A file with more foreign tensors holds another network."""
COUNTER = "num_batches_tracked"


class UnknownNetwork(ValueError):
    """A state dict of none of the built-in networks."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason

    def __str__(self) -> str:
        return f"{self.reason}: define their network with {option('plugins')}"


class FurtherTensors(ValueError):
    """A state dict with a complete built-in network and the further tensors `names`."""

    def __init__(self, title: str, names: list[str]) -> None:
        super().__init__(title, names)
        self.title = title
        self.names = names

    def __str__(self) -> str:
        return (
            f"the weights hold all of {self.title} and further tensors: define their network with "
            f"{option('plugins')}, or remove the unexpected {shorten(self.names, MAX_LISTED)}"
        )


class Extras(NamedTuple):
    """The optional components of a network: heads and class conditioning."""

    heads: tuple[Head, ...] = ()
    conditioning: Conditioning = "none"
    backbone: str = ""
    """The description of the decoder's backbone (see `Backbone`)."""
    classes: ClassList = COMMON_LIST


PLAIN = Extras()


def build_empty_model(arch: str, extras: Extras = PLAIN) -> IterativeNetwork:
    """Build a built-in network with random weights and the given optional parts."""
    return add_extras(resolve_name(ARCHITECTURES[arch].builder)(), extras)


def add_extras(model: IterativeNetwork, extras: Extras) -> IterativeNetwork:
    """Add optional parts to a network, ready for their weights to be loaded."""
    backbone = Backbone(extras.backbone) if extras.backbone else None
    model.add_heads(extras.heads, 0, backbone)
    if model.decoder is not None:
        model.decoder.set_classes(extras.classes)
    return model.condition_on(extras.conditioning)


def extras_of(state: Mapping[str, Any]) -> Extras:
    """Determine the optional parts of a network from its state dict in semraft's layout."""
    backbone = read_text(state, BACKBONE_DESCRIPTION)
    return Extras(heads_of(state), conditioning_of(state), backbone, stored_classes(state))


def convert(state: Mapping[str, Any]) -> tuple[str, dict[str, Tensor]]:
    """Recognize a state dict by its names and shapes, and return its architecture and our layout."""
    if state and not any(isinstance(value, Tensor) for value in state.values()):
        raise ValueError(f"expected a dictionary of tensors, but its keys are {shorten(state)}")
    state = restore_counters({name: value for name, value in state.items() if isinstance(value, Tensor)})
    layout, arch = _nearest_candidate(state)
    # A safetensors file has each tensor under only one of its names.
    for alias, name in aliases(layout, arch).items():
        if (value := state.get(name, state.get(alias))) is not None:
            state = {name: value, alias: value} | state
    extras = extras_of(state) if layout == "semraft" else PLAIN
    expected = expected_shapes(layout, arch, extras)
    flow_names = [name for name in state if not is_of_head(name)]
    unknown_names = [name for name in flow_names if expected.get(name) != state[name].shape]
    # An average of weights often has only the floating-point tensors.
    complete = {name: torch.tensor(0) for name in expected if name.endswith(COUNTER)} | state
    if further := _find_further(complete, expected):
        raise FurtherTensors(ARCHITECTURES[arch].title, sorted(further))
    if unknown_names == flow_names or len(unknown_names) > MAX_LISTED:
        example = shorten(unknown_names or state, 1)
        raise UnknownNetwork(
            f"the weights match no known RAFT or SEA-RAFT architecture (they have {example or 'no tensors'})"
        )
    check(complete, layout, arch)
    return arch, {ours: complete[theirs] for ours, theirs in names(layout, arch, extras).items()}


def restore_counters(state: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Convert the counters of batch norm back to integers, after all tensors were halved or averaged.

    They do not affect the flow, so a count that has overflowed float16 becomes 0.
    """
    floats = [name for name, value in state.items() if name.endswith(COUNTER) and value.is_floating_point()]
    return {**state, **{name: state[name].nan_to_num(0, 0, 0).long() for name in floats}}


def require_finite(state: Mapping[str, Tensor]) -> None:
    """Raise a ValueError if a tensor holds NaN or Inf."""
    if broken := [name for name, tensor in state.items() if not tensor.isfinite().all()]:
        raise ValueError(
            f"the weights hold NaN or Inf, in {shorten(broken, MAX_LISTED)}: use an earlier checkpoint, or "
            "one in float32"
        )


def _find_further(state: Mapping[str, Tensor], expected: Mapping[str, torch.Size]) -> set[str]:
    """Return the tensors beside a complete network. More layers of its own kinds make it another network."""
    if any(name not in state or state[name].shape != shape for name, shape in expected.items()):
        return set()
    further = state.keys() - expected.keys()
    return set() if _without_indices(further) & _without_indices(expected) else further


def _without_indices(tensors: Collection[str]) -> set[str]:
    return {re.sub(r"\.\d+\.", ".N.", name) for name in tensors}


def _nearest_candidate(state: Mapping[str, Tensor]) -> tuple[Layout, str]:
    """Find the layout and the architecture whose names and shapes overlap most with a state dict's."""
    named_shapes = {(name, value.shape) for name, value in state.items() if not is_of_head(name)}
    overlaps = {}
    for candidate in CANDIDATES:
        expected = expected_shapes(*candidate, PLAIN).items()
        if named_shapes == expected:  # This saves building the other architectures.
            return candidate
        overlaps[candidate] = len(named_shapes & expected) / len(named_shapes | expected)
    return max(overlaps, key=overlaps.__getitem__)


def revert(state: Mapping[str, Tensor], layout: Layout, arch: str) -> dict[str, Tensor]:
    """Convert a state dict from semraft's layout to another one. This is the inverse of `convert`."""
    theirs = {name: state[ours] for ours, name in names(layout, arch).items()}
    return theirs | {alias: theirs[name] for alias, name in aliases(layout, arch).items()}


@functools.cache
def names(layout: Layout, arch: str, extras: Extras = PLAIN) -> dict[str, str]:
    """Map semraft's name of every tensor to its name in `layout`."""
    if layout == "semraft":
        return {name: name for name in our_shapes(arch, extras)}
    renamed = {}
    for ours in our_shapes(arch, extras):
        theirs = ours
        for part, replacement in ARCHITECTURES[arch].layouts[layout].renames:
            theirs = theirs.replace(part, replacement)
        renamed[ours] = theirs
    return renamed


@functools.cache
def aliases(layout: Layout, arch: str) -> dict[str, str]:
    """Map duplicate names to their tensor. The original code registers each shortcut's batch norm twice."""
    if layout == "semraft" or not (second := ARCHITECTURES[arch].layouts[layout].shortcut_norm):
        return {}
    shortcuts = [name for name in names(layout, arch).values() if "downsample.1." in name]
    return {name.replace("downsample.1.", second): name for name in shortcuts}


@functools.cache
def our_shapes(arch: str, extras: Extras = PLAIN) -> dict[str, torch.Size]:
    with torch.device("meta"):
        model = build_empty_model(arch, extras)
    return {name: tensor.shape for name, tensor in model.state_dict().items()}


@functools.cache
def expected_shapes(layout: Layout, arch: str, extras: Extras = PLAIN) -> dict[str, torch.Size]:
    shapes = {theirs: our_shapes(arch, extras)[ours] for ours, theirs in names(layout, arch, extras).items()}
    return shapes | {alias: shapes[name] for alias, name in aliases(layout, arch).items()}


def check(state: Mapping[str, Tensor], layout: Layout, arch: str) -> None:
    """Raise a ValueError unless the state dict has exactly the layout's tensors and equal aliases."""
    expected = expected_shapes(layout, arch, extras_of(state) if layout == "semraft" else PLAIN)
    faults = []
    if missing := expected.keys() - state.keys():
        faults.append(f"missing {shorten(missing, MAX_LISTED)}")
    if unexpected := state.keys() - expected.keys():
        faults.append(f"unexpected {shorten(unexpected, MAX_LISTED)}")
    for name in sorted(expected.keys() & state.keys()):
        if state[name].shape != expected[name]:
            faults.append(f"{name} is {tuple(state[name].shape)}, expected {tuple(expected[name])}")
        elif not _is_plain(name, state[name]):
            faults.append(f"{name} is {state[name].dtype}, {state[name].layout}, {state[name].device}")
    for alias, name in aliases(layout, arch).items():
        if not faults and not _are_equal(state[alias], state[name]):
            require_finite(state)
            faults.append(f"{alias} and {name} refer to the same tensor but have different values")
    if len(faults) > MAX_LISTED:
        faults[MAX_LISTED:] = [f"and {len(faults) - MAX_LISTED} more"]
    if faults:
        raise ValueError(
            f"weights of {ARCHITECTURES[arch].title} in the {layout} layout: " + "; ".join(faults)
        )


def _are_equal(tensor1: Tensor, tensor2: Tensor) -> bool:
    return bool(((tensor1 == tensor2) | (tensor1.isnan() & tensor2.isnan())).all())


def _is_plain(name: str, tensor: Tensor) -> bool:
    """Check that a tensor holds dense real values: integers for counts and indices, and floats otherwise."""
    is_count = name.endswith((COUNTER, "position_index", *INTEGER_TENSORS))
    has_values = tensor.layout == torch.strided and tensor.device.type != "meta" and not tensor.is_quantized
    return has_values and not tensor.is_complex() and tensor.is_floating_point() != is_count
