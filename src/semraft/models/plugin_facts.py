"""What a plugin's network reveals only when it is built, above all whether it is pretrained."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import lru_cache

import torch
from torch import Tensor

from semraft.config.architectures import Architecture
from semraft.models.batch_norm import batch_norms, has_statistics
from semraft.models.custom import CustomNetwork, unwrap_module
from semraft.models.custom_weights import find_builder
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork
from semraft.system.notices import inform, warn


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class NetworkFacts:
    """The properties of a plugin's network, as its function returns it."""

    architecture: Architecture
    is_iterative: bool
    has_iterations: bool
    sizes: dict[str, int]
    """The number of values of each parameter."""
    random: frozenset[str]
    """The names of the parameters that the function initializes at random."""
    stated: bool | None
    """The network's attribute `is_pretrained`, if it has one."""
    is_undecided: bool
    """Whether the function returns the same tensors every time, and nothing else shows their origin."""

    @property
    def is_pretrained(self) -> bool:
        """What the network states, or else whether the function loads at least half of its weights."""
        return self.are_pretrained(self.sizes) if self.stated is None else self.stated

    def are_pretrained(self, names: Collection[str]) -> bool:
        """Return whether the function loads at least half of the values of these parameters."""
        random_values = sum(self.sizes[name] for name in names if name in self.random)
        return 2 * random_values <= sum(self.sizes.get(name, 0) for name in names)


def inspect_network(arch: str) -> NetworkFacts:
    """Describe a custom network. A plugin's is built with two seeds to find its random weights."""
    return _inspect(find_builder(arch))


def starts_pretrained(arch: str) -> bool:
    """Return whether training should fine-tune a plugin's network, and report an inferred answer."""
    facts = inspect_network(arch)
    if facts.stated is None:
        _report_inference(arch, facts)
    return facts.is_pretrained


@lru_cache(maxsize=8)  # A study asks once for each variant.
def _report_inference(arch: str, facts: NetworkFacts) -> None:
    if facts.is_undecided:
        warn(
            f"the plugin returns the same network {arch!r} every time, which is assumed to be pretrained: "
            "give it the attribute `is_pretrained = True` or `False`"
        )
        return
    if facts.is_pretrained:
        finding = "seems pretrained, because most of its weights ignore the seed, so it is fine-tuned"
    else:
        finding = "seems to have random weights, so it is not fine-tuned"
    inform(
        f"network {arch!r} {finding}: if that is wrong, give it the attribute "
        f"`is_pretrained = {not facts.is_pretrained}`"
    )


@lru_cache(maxsize=8)
def _inspect(build: Callable[[], FlowNetwork]) -> NetworkFacts:
    model, generator_state = _build_with_seed(build, 0)
    other, other_state = _build_with_seed(build, 1) if model.plugin else (model, generator_state)
    parameters = dict(model.named_parameters())
    random = {name for name, value in other.named_parameters() if not torch.equal(value, parameters[name])}
    inner = unwrap_module(model.module) if isinstance(model, CustomNetwork) else model
    attribute = getattr(inner, "is_pretrained", None)
    stated = attribute if isinstance(attribute, bool) else None
    norms = [norm for norm in batch_norms(model).values() if norm.track_running_stats]
    shows_training = any(map(has_statistics, norms)) or (
        isinstance(inner, FlowNetwork) and bool(inner.source)
    )
    # A function that sets the seed itself, or copies a network, gives the same weights without loading any.
    ignores_seed = not random or torch.equal(generator_state, other_state)
    if ignores_seed and (stated is False or (stated is None and norms and not shows_training)):
        random = set(parameters)
    is_shared = bool(parameters) and set(model.parameters()) == set(other.parameters())
    return NetworkFacts(
        architecture=replace(model.architecture, flow_loss=model.flow_loss),
        is_iterative=isinstance(inner, IterativeNetwork),
        has_iterations=model.has_iterations,
        sizes={name: value.numel() for name, value in parameters.items()},
        random=frozenset(random),
        stated=stated,
        is_undecided=is_shared and stated is None and not norms and not shows_training,
    )


def _build_with_seed(build: Callable[[], FlowNetwork], seed: int) -> tuple[FlowNetwork, Tensor]:
    """Return a new network, and the state in which it has left the random generator."""
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(seed)
        return build(), torch.get_rng_state()
