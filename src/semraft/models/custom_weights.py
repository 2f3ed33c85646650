"""Construction of the networks that plugins and ptlflow define, and loading of their weights."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from torch import Tensor

from semraft.config.architectures import ARCHITECTURES, PTLFLOW
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.models.iterative import IterativeNetwork
from semraft.models.layouts import add_extras, extras_of
from semraft.models.network import FlowNetwork
from semraft.models.ptlflow_network import PtlflowNetwork, ptlflow_builder
from semraft.models.state_dicts import with_names_of
from semraft.runs.find import is_run
from semraft.storage.identity import accepting_edits
from semraft.storage.shipped import TORCHVISION, public
from semraft.storage.user_code import PluginError, PluginRecord, describe_missing


def is_custom(arch: str) -> bool:
    """Return whether an architecture belongs to an active plugin or to ptlflow."""
    return arch in CUSTOM_ARCHITECTURES or arch.startswith(PTLFLOW)


def find_builder(arch: str, recorded: Sequence[PluginRecord] = ()) -> Callable[[], FlowNetwork]:
    """Return the function that builds a custom architecture, or name its `recorded` plugin."""
    if not is_custom(arch):
        known = [*ARCHITECTURES, *CUSTOM_ARCHITECTURES, f"{PTLFLOW}NAME"]
        raise PluginError(describe_missing("architecture", arch, recorded, known))
    return CUSTOM_ARCHITECTURES.get(arch) or ptlflow_builder(arch)


def build_custom(arch: str, recorded: Sequence[PluginRecord] = ()) -> FlowNetwork:
    """Build the network of an active plugin or of ptlflow. See `find_builder`."""
    with accepting_edits():  # The plugin may load weights that a checkpoint or a training replaces.
        return find_builder(arch, recorded)()


def load_custom(arch: str, state: Mapping[str, Any], recorded: Sequence[PluginRecord] = ()) -> FlowNetwork:
    """Build the network of an active plugin and load a state dict into it strictly.

    Raises:
        PluginError: See `build_custom`; or the state dict does not fit the network or is not finite.
    """
    model = build_custom(arch, recorded)
    if isinstance(model, PtlflowNetwork) and isinstance(settings := state.get("hyper_parameters"), Mapping):
        model.apply_settings(settings)
    if isinstance(model, IterativeNetwork):
        state = with_names_of(model, state)
        add_extras(model, extras_of(state))
    try:
        model.load_state_dict(state)
    except RuntimeError as error:
        reason = " ".join(str(error).split()).partition(": ")[2]
        raise PluginError(f"the weights do not fit architecture {arch!r}: {reason[:300]}") from error
    for name, value in model.state_dict().items():
        if isinstance(value, Tensor) and value.isnan().any():  # Inf is legitimate in masks and observers.
            raise PluginError(f"the weights hold NaN in {name}: use an earlier checkpoint")
    return model


def names_plugin_network(name: str) -> bool:
    """Check whether a name is a custom architecture, and not also the name of weights."""
    if not is_custom(name):
        return False
    # Only torchvision's names are reserved, so that further names never hide a plugin's network.
    known = public.find_downloadable(name)
    is_reserved = known is not None and known.source == TORCHVISION
    return not (is_reserved or Path(name).is_file() or is_run(Path(name)))
