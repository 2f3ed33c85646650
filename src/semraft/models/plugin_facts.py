"""What a plugin's network reveals only when it is built, above all whether it is pretrained."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import lru_cache

import torch
from torch import Tensor

from semraft.config.architectures import Architecture
from semraft.models.batch_norm import batch_norms, has_statistics
from semraft.models.custom import CUSTOM_ARCHITECTURES, CustomNetwork, unwrap_module
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork


@dataclass(frozen=True, kw_only=True, slots=True)
class NetworkFacts:
    """The properties of a plugin's network, as its function returns it."""

    architecture: Architecture
    is_iterative: bool
    sizes: dict[str, int]
    """The number of values of each parameter."""
    random: frozenset[str]
    """The names of the parameters that the function initializes at random."""

    @property
    def is_pretrained(self) -> bool:
        """Whether the function loads at least half of the network's weights."""
        return self.are_pretrained(self.sizes)

    def are_pretrained(self, names: Collection[str]) -> bool:
        """Return whether the function loads at least half of the values of these parameters."""
        random_values = sum(self.sizes[name] for name in names if name in self.random)
        return 2 * random_values <= sum(self.sizes.get(name, 0) for name in names)


def inspect_network(arch: str) -> NetworkFacts:
    """Describe the network of an active plugin. It is built with two seeds to find its random weights."""
    return _inspect(CUSTOM_ARCHITECTURES[arch])


@lru_cache(maxsize=8)
def _inspect(build: Callable[[], FlowNetwork]) -> NetworkFacts:
    model, generator_state = _build_with_seed(build, 0)
    other, other_state = _build_with_seed(build, 1)
    parameters = dict(model.named_parameters())
    random = {name for name, value in other.named_parameters() if not torch.equal(value, parameters[name])}
    # A function that sets the seed itself always gives the same weights, but no statistics of batch norm.
    norms = batch_norms(model).values()
    if torch.equal(generator_state, other_state) and norms and not any(map(has_statistics, norms)):
        random = set(parameters)
    inner = unwrap_module(model.module) if isinstance(model, CustomNetwork) else model
    return NetworkFacts(
        architecture=replace(model._architecture, flow_loss=model._flow_loss),
        is_iterative=isinstance(inner, IterativeNetwork),
        sizes={name: value.numel() for name, value in parameters.items()},
        random=frozenset(random),
    )


def _build_with_seed(build: Callable[[], FlowNetwork], seed: int) -> tuple[FlowNetwork, Tensor]:
    """Return a new network, and the state in which it has left the random generator."""
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(seed)
        return build(), torch.get_rng_state()
