"""The identity of a network: its weights, its attributes and its code."""

import inspect
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

import torch

from semraft.models.custom import unwrap_module
from semraft.models.heads import HEAD_PREFIXES
from semraft.models.network import FlowNetwork
from semraft.models.running.user_parts import LIBRARIES, digest_user_parts
from semraft.models.tensor_files import digest_of
from semraft.models.trained_code import edits_of_network
from semraft.models.weights import load_model
from semraft.storage.code_scope import PREDICTION, Scope
from semraft.storage.digests import digest
from semraft.storage.hashes import digest_files


class NetworkIdentity(NamedTuple):
    """What makes two networks the same."""

    weights: str
    """A digest of the weights, and of the plugin that defines the network."""
    own_code: str
    """A digest of the plain attributes of all modules, and of the source files of the user's modules."""
    user_parts: str
    """The result of `digest_user_parts`, which the records of `adapt` and `submit` hold."""
    edits: tuple[tuple[str, str], ...] = ()
    """The items of the edits that may act on its predictions."""


def identify_network(network: FlowNetwork, scope: Scope = PREDICTION) -> NetworkIdentity:
    """Describe a network. Only the process that has defined its classes can find their source files."""
    attributes = []
    own_sources = set()
    for module in network.modules():
        plain = {name: value for name, value in vars(module).items() if isinstance(value, str | int | float)}
        attributes.append(repr(plain | {"training": False, "source": ""}))
        if type(module).__module__.partition(".")[0] not in LIBRARIES:
            with suppress(TypeError, OSError):  # A class that was typed into a console has no file.
                own_sources.add(Path(inspect.getfile(type(module))))
    return NetworkIdentity(
        weights=fingerprint_of(network),
        own_code=digest(attributes, digest_files(sorted(own_sources))),
        user_parts=digest_user_parts(network),
        edits=tuple(edits_of_network(network, scope).items()),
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
