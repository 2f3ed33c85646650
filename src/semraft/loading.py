"""Choose a network and load it onto a device."""

import os
from contextlib import nullcontext
from typing import Any

import torch

from semraft import runtime
from semraft.config import CorrelationKind
from semraft.config.architectures import ARCHITECTURES
from semraft.models.custom import CUSTOM_ARCHITECTURES, CustomNetwork, as_network, unwrap_module
from semraft.models.custom_weights import build_custom, is_custom, names_plugin_network
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.plugin_facts import inspect_network
from semraft.models.running.settings import require_one_of
from semraft.models.trained_code import describe_other_equations
from semraft.models.update import MaskHead
from semraft.models.weights import load_model
from semraft.ops.kernels.backends import cpu_by_default
from semraft.ops.upsampling_stats import RAFT_FACTOR
from semraft.plugins.loading import Plugins
from semraft.plugins.registry import active_plugins, use_plugins
from semraft.runs.find import spell_weights
from semraft.storage import shipped
from semraft.storage.identity import accepting_edits, require_accepted
from semraft.storage.paths import PathName
from semraft.system.notices import option, warn


def load(
    path_or_state_dict: PathName | dict[str, Any] | None = None,
    arch: str | None = None,
    correlation: CorrelationKind = "auto",
    *,
    plugins: Plugins = (),
    device: str | torch.device | None = None,
    accept_edits: bool = False,
    unscaled_mask: bool = False,
) -> FlowNetwork:
    """Load a network, in evaluation mode.

    Loading is strict: every weight must be present and have the right shape. It never runs code that the
    file names.

    Args:
        path_or_state_dict: A name that `semraft weights` lists, a file (a semraft checkpoint, or weights of
            RAFT or SEA-RAFT from their authors, torchvision or ptlflow), the contents of such a file, a run
            folder, a folder or name (`owner/repo`) of Hugging Face, or the name of a plugin's pretrained
            network. Default: the pretrained network of `plugins`, or else the included weights.
        arch: The architecture that a plain state dict belongs to: a plugin's, or `ptlflow:NAME`. Other
            weights state their architecture, which this argument only checks.
        correlation: Whether RAFT stores the all-pairs volume, computes correlations on demand, or chooses
            the faster of the two. The flow is the same up to rounding.
        plugins: The plugin that defines the architecture, for a checkpoint of a custom network.
        device: A device such as "cuda:1", or "auto" for a GPU if there is one. Default: the CPU.
        accept_edits: Load the weights although the network's code differs from the code that they were
            trained with.
        unscaled_mask: The weights were trained in code that lacks RAFT's factor 0.25 on the mask of the
            upsampling. The result is an ordinary network with the flow of that code.

    Returns:
        An `IterativeNetwork`, or a `CustomNetwork` whose attribute `module` is a plugin's or ptlflow's.

    Raises:
        ValueError: The weights do not exist, belong to an unknown network, do not match `arch`, or were
            trained with other equations.

    Examples:
        >>> semraft.load().arch
        'small'
    """
    require_one_of("correlation", correlation, CorrelationKind)
    runtime.bound_kernel_caches()
    where = None if device is None else runtime.choose_device(str(device))
    source = "" if path_or_state_dict is None else path_or_state_dict
    if isinstance(source, str | os.PathLike):
        source = spell_weights(source)
    with use_plugins(plugins), nullcontext() if where is None else cpu_by_default():
        if isinstance(source, str) and names_plugin_network(source):
            model = _load_pretrained(source)
        elif source == "" and arch is not None and is_custom(arch):
            model = _load_pretrained(arch)
        else:
            # Only `plugins` change the default, because the code of an active plugin may call `load()` too.
            model = _default_network() if plugins and source == "" and not arch else load_model(source, arch)
    if other := describe_other_equations(model):
        with accepting_edits(accept_edits):
            require_accepted(other, "load them with")
    if unscaled_mask:
        cancel_mask_factor(model)
    if isinstance(model, IterativeNetwork):
        model.correlation = correlation
    for head in model.untrained_heads:
        warn(
            f"the head {head} of {model.source} is untrained, so it gives no output: use a checkpoint "
            "that was trained with the head's loss"
        )
    return (model if where is None else model.to(where)).eval()


def choose_network(weights: str = "", arch: str = "", device: str = "auto") -> FlowNetwork:
    """Load the network that a command's options --weights, --arch, --plugin and --device select."""
    runtime.keep_freed_memory()
    return load(weights, arch or None, plugins=[part.module for part in active_plugins()], device=device)


def describe_network(network: FlowNetwork) -> str:
    """Name the weights, the architecture and the device of a network, in one line."""
    kind = network.arch if network.plugin else network.architecture.title
    source = "included weights" if network.source == shipped.DEFAULT else network.source
    return f"{kind}{f' ({source})' if source else ''} on {reference_tensor(network).device}"


@torch.no_grad()
def cancel_mask_factor(model: FlowNetwork) -> None:
    """Give a network the flow that its weights have in code without RAFT's factor 0.25, in place."""
    head = getattr(model, "mask_head", None)
    if not isinstance(head, MaskHead):
        raise ValueError(f"{option('unscaled_mask')}: {model.source} does not have RAFT's convex upsampling")
    for parameter in head.layers[-1].parameters():
        parameter.div_(RAFT_FACTOR)


def _default_network() -> FlowNetwork:
    """Return the only network of the active plugins, or the included weights if they define none."""
    if len(CUSTOM_ARCHITECTURES) > 1:
        raise ValueError(
            f"the plugins define several networks: choose one of {', '.join(CUSTOM_ARCHITECTURES)} with "
            f"{option('arch')}, or name the weights ({shipped.DEFAULT} for the included ones)"
        )
    if not CUSTOM_ARCHITECTURES:
        return load_model("")
    return _load_pretrained(*CUSTOM_ARCHITECTURES, is_default=True)


def _load_pretrained(arch: str, *, is_default: bool = False) -> FlowNetwork:
    """Build a plugin's network with the weights that the plugin gives it."""
    if not inspect_network(arch).is_pretrained:
        fault = f"the network {arch!r} has random weights"
        if is_default:
            raise ValueError(
                f"{fault}: name a file of its weights, or {shipped.DEFAULT} for the included ones"
            )
        warn(f"{fault}, so its flow is meaningless: name a file of its weights")
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(0)
        model = build_custom(arch)
    source = f"from the plugin {model.plugin['name']}" if model.plugin else "random weights"
    # A plugin may return one of semraft's networks, which has its own settings.
    if isinstance(model, CustomNetwork) and isinstance(unwrap_module(model.module), FlowNetwork):
        model = as_network(model.module)
    elif isinstance(model, IterativeNetwork) and model.own_arch in ARCHITECTURES:
        model.arch = model.own_arch
        model.plugin = None
    model.source = source
    return model
