"""The identity of a network: its weights, its attributes and its code."""

import inspect
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

import torch

from semraft.inference.identity.digests import digest
from semraft.inference.identity.user_parts import LIBRARIES, digest_user_parts
from semraft.models.custom import unwrap_module
from semraft.models.heads import HEAD_PREFIXES
from semraft.models.network import FlowNetwork
from semraft.models.tensor_files import digest_of
from semraft.models.weights import load_model
from semraft.storage.hashes import digest_files
from semraft.storage.own_code import OF_NETWORKS, find_edits


class NetworkIdentity(NamedTuple):
    """What makes two networks the same."""

    weights: str
    """A digest of the weights, and of the plugin that defines the network."""
    attributes: list[str]
    """The plain attributes of each module."""
    sources: dict[Path, str]
    """The source files of the modules, each with the name of its package if that is one of `LIBRARIES`."""
    code: str
    """A digest of all source files."""
    own_code: str
    """A digest of the attributes and the source files of the modules that the user has written."""
    user_parts: str
    """The result of `digest_user_parts`. It is separate because stored jobs hold the other digests."""
    edits: tuple[tuple[str, str], ...] = ()
    """The items of `find_edits` for the code of semraft's networks."""


def identify_network(network: FlowNetwork) -> NetworkIdentity:
    """Describe a network. Only the process that has defined its classes can find their source files."""
    attributes = []
    own_attributes = []
    sources = {}
    for module in network.modules():
        package = type(module).__module__.partition(".")[0]
        plain = {name: value for name, value in vars(module).items() if isinstance(value, str | int | float)}
        attributes.append(repr(plain | {"training": False, "source": ""}))
        if package not in LIBRARIES:
            own_attributes.append(attributes[-1])
        with suppress(TypeError, OSError):  # A class that was typed into a console has no file.
            sources[Path(inspect.getfile(type(module)))] = package if package in LIBRARIES else ""
    own_sources = sorted(file for file, package in sources.items() if not package)
    return NetworkIdentity(
        weights=fingerprint_of(network),
        attributes=attributes,
        sources=sources,
        code=digest_files(sorted(sources)),
        own_code=digest(own_attributes, digest_files(own_sources)),
        user_parts=digest_user_parts(network),
        edits=tuple(find_edits(OF_NETWORKS).items()),
    )


def fingerprint_of(network: FlowNetwork) -> str:
    """Compute a digest of a network's weights and of its plugin's code. It does not depend on the device."""
    plugin = getattr(network, "plugin", None)
    return digest_of(unwrap_module(network).state_dict()) + (f"-{plugin['sha256'][:16]}" if plugin else "")


def has_included_weights(network: FlowNetwork) -> bool:
    """Return whether a network has exactly the included weights, apart from its heads."""
    state = unwrap_module(network).state_dict()
    of_flow = {name: tensor for name, tensor in state.items() if not name.startswith(HEAD_PREFIXES)}
    return not network.plugin and digest_of(of_flow) == _fingerprint_included_weights()


@cache
def _fingerprint_included_weights() -> str:
    with torch.random.fork_rng(devices=[]), torch.device("cpu"):
        return fingerprint_of(load_model("").float())
