"""Choose a network and load it onto a device."""

from pathlib import Path
from typing import Any

from semraft import runtime
from semraft.config import CorrelationKind
from semraft.inference.settings import require_one_of
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.models.weights import load_model
from semraft.plugins.loading import Plugins
from semraft.plugins.registry import use_plugins


def load(
    path_or_state_dict: str | Path | dict[str, Any] | None = None,
    arch: str | None = None,
    correlation: CorrelationKind = "auto",
    *,
    plugins: Plugins = (),
) -> FlowNetwork:
    """Load a network on the CPU, in evaluation mode.

    Loading is strict: every weight must be present and have the right shape. It never runs code that the
    file names.

    Args:
        path_or_state_dict: A name that `semraft weights` lists, a file (a semraft checkpoint, or weights of
            the original RAFT or of torchvision), or the contents of such a file. Default: the included
            weights.
        arch: The architecture is read from the weights. This argument only checks it.
        correlation: Whether RAFT stores the all-pairs volume, computes correlations on demand, or chooses
            the faster of the two. The flow is the same up to rounding.
        plugins: The plugin that defines the architecture, for a checkpoint of a custom network.

    Returns:
        A `RAFT`, or a `CustomNetwork` whose attribute `module` is the plugin's network.

    Raises:
        ValueError: The weights do not exist, belong to an unknown network, or do not match `arch`.

    Examples:
        >>> semraft.load().arch
        'small'
    """
    require_one_of("correlation", correlation, CorrelationKind)
    runtime.bound_kernel_caches()
    with use_plugins(plugins):
        model = load_model("" if path_or_state_dict is None else path_or_state_dict, arch=arch).eval()
    if isinstance(model, RAFT):
        model.correlation = correlation
    return model
