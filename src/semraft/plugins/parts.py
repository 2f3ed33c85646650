"""Wrappers that validate the loss terms and architectures of plugins, and report errors with their line."""

import functools
from collections.abc import Callable
from dataclasses import fields, replace
from typing import Any

import torch
from torch import Tensor, nn

from semraft.distributed import process_count
from semraft.losses.auxiliary_term import Term, TermInputs, own_options
from semraft.models.custom import CustomNetwork
from semraft.models.heads import is_of_head
from semraft.models.inputs import accepts_keywords
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.plugins.loading import Plugin
from semraft.sample import OPTIONAL_FIELDS, Prediction
from semraft.storage.user_code import PluginError, locate, report_errors

_OWN_SCALARS = ("flow_loss", "total_loss")


def checked_term(plugin: Plugin, name: str, term: object) -> Term:
    """Return a plugin's loss term with a function that checks its result."""
    entry, subject = plugin.locate_entry("TERMS", name), f"loss term {name!r}"
    if not isinstance(term, Term) or not callable(term.values):
        raise PluginError(
            f"{entry}: {subject} must be a semraft.Term(values=FUNCTION, ...), got {type(term).__name__}"
        )
    scalar = term.scalar or f"{name.replace('-', '_')}_loss"
    if scalar in _OWN_SCALARS or not scalar.endswith("_loss"):
        raise PluginError(f"{entry}: {subject} needs a unique `scalar` that ends in _loss, got {scalar!r}")
    outputs = tuple(field.name for field in fields(Prediction) if field.default is None)
    for argument, stated, known in (("needs", term.needs, OPTIONAL_FIELDS), ("heads", term.heads, outputs)):
        if not set(stated) <= set(known):
            raise PluginError(
                f"{entry}: {subject} has {argument}={stated!r}: use a tuple of {', '.join(known)}"
            )
    function, where = term.values, locate(term.values, entry)
    for option, parameter in own_options(term).items():
        if parameter.default is parameter.empty:
            raise PluginError(f"{where}: option {option} of {subject} needs a default value")

    def values(inputs: TermInputs, **options: Any) -> Tensor:
        with report_errors(where, subject, plugin_file=plugin.file):
            result = function(inputs, **options)
        count = len(inputs.flows)
        if not isinstance(result, Tensor) or result.shape not in ((), (1,), (count,)):
            actual = f"shape {tuple(result.shape)}" if isinstance(result, Tensor) else type(result).__name__
            raise PluginError(
                f"{where}: {subject} returned {actual}; expected a tensor with one value for each of the "
                f"{count} iterations, or a scalar tensor"
            )
        if process_count() > 1 and torch.is_grad_enabled() and not result.requires_grad:
            result = result + _zero_with_gradient(term, inputs)
        return result.reshape(-1)

    # The options of a term are read from the signature of its function.
    functools.update_wrapper(values, function)
    return replace(term, values=values, scalar=scalar, about=term.about or _summary(function, plugin))


def _zero_with_gradient(term: Term, inputs: TermInputs) -> Tensor | float:
    """Return a zero that depends on the outputs that a term reads.

    A term may return a constant for some batches. Its backward pass must still reach synchronized batch norm,
    because the other processes wait there.
    """
    names = {"flow": ("flow",), "features": ("features1", "features2")}.get(term.acts_on, term.heads)
    outputs: list[Tensor | None] = [getattr(inputs.prediction, name) for name in names]
    return sum(output.flatten()[:0].sum() for output in outputs if output is not None)


def checked_architecture(plugin: Plugin, name: str, build: object) -> Callable[[], FlowNetwork]:
    """Return a function that builds a plugin's network. A plain module gets a `CustomNetwork`."""
    entry, subject = plugin.locate_entry("ARCHITECTURES", name), f"architecture {name!r}"
    if isinstance(build, nn.Module) or not callable(build):
        raise PluginError(
            f"{entry}: {subject} must be a class or a function that returns a torch.nn.Module, got an "
            f"instance of {type(build).__name__}"
        )

    def build_network() -> FlowNetwork:
        with report_errors(entry, f"building {subject}"):
            module = build()
        if not isinstance(module, nn.Module):
            raise PluginError(
                f"{entry}: {subject} returned {type(module).__name__}; expected a torch.nn.Module"
            )
        record = plugin.record([f"architecture {name}"])
        if not isinstance(module, IterativeNetwork) or not _has_full_signature(module):
            return CustomNetwork(module, name, record)
        if reserved := _reserved_children(module):
            if isinstance(module, RAFT):  # The wrapper leaves these modules to the network.
                return CustomNetwork(module, name, record)
            raise PluginError(
                f"{entry}: {subject} has a module `{reserved[0]}`, which is reserved: rename it"
            )
        module.own_arch = module.own_arch or module.arch
        module.arch = name
        module.plugin = record
        if not hasattr(module, "module"):  # Programs read every plugin's network from this attribute.
            vars(module)["module"] = module
        return module

    build_network.__doc__ = _summary(build, plugin)
    return build_network


def _reserved_children(network: IterativeNetwork) -> list[str]:
    """Name the network's own modules that have the name of a head or of another member of the base class."""
    reserved = dir(IterativeNetwork())
    return [
        name
        for name, part in network.named_children()
        if name in reserved
        and not (is_of_head(f"{name}.") and type(part).__module__.startswith("semraft.models."))
    ]


def _has_full_signature(network: IterativeNetwork) -> bool:
    """Return whether a network takes the arguments of the base class. Its own `forward` may not."""
    return accepts_keywords(network.forward, ("flow_init", "labels1", "labels2", "keep", "with_flow"))


def _summary(function: object, plugin: Plugin) -> str:
    """Return the first line of a docstring, for listings."""
    return (function.__doc__ or f"from the plugin {plugin.name}").strip().split("\n")[0]
