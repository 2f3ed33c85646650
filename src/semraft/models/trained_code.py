"""The code that a network runs, and the comparison with the code that its weights were trained with."""

from semraft.config.architectures import ARCHITECTURES
from semraft.models.network import FlowNetwork
from semraft.storage.code_scope import NETWORK, Scope
from semraft.storage.identity import Identity, find_changed_code
from semraft.storage.own_code import Edits, find_edits


def layers_of(network: FlowNetwork) -> frozenset[str]:
    """Name the classes of a network's layers, and the code of semraft that builds them."""
    kinds = {kind for module in network.modules() for kind in type(module).__mro__}
    names = {kind.__name__ for kind in kinds if kind.__module__.startswith("semraft.")}
    if known := ARCHITECTURES.get(getattr(network, "own_arch", "") or network.arch):
        names.add(known.builder.partition(":")[2])
    return frozenset(names.union(network.plugin.get("names", ()) if network.plugin else ()))


def edits_of_network(network: FlowNetwork, scope: Scope = NETWORK) -> Edits:
    """Return the edits that may act on a network, or on a result that is made with it."""
    return scope.using(layers_of(network)).select(find_edits())


def describe_other_equations(network: FlowNetwork) -> str:
    """Name the files in which a loaded network runs other code than in training, or return ""."""
    if network._trained_with is None:
        return ""
    present = Identity(edits=find_edits(), plugins=[network.plugin] if network.plugin else [])
    files = ", ".join(find_changed_code(network._trained_with, present, NETWORK.using(layers_of(network))))
    return files and f"the weights ({network.source or 'given'}) were trained with other code in {files}"
