"""Loading of the known network in a checkpoint of other code, which may hold further tensors."""

from collections.abc import Mapping
from typing import Any

from semraft.models.layouts import FurtherTensors, convert
from semraft.models.network import FlowNetwork
from semraft.models.state_dicts import unwrap_state_dict
from semraft.models.weights import load_model


def load_known_part(content: Any) -> tuple[FlowNetwork, list[str]]:
    """Load the network in the content of a file, and return it with the names of the tensors left out.

    Raises:
        UnknownNetwork: The tensors belong to another network.
        ValueError: See `load_model`.
    """
    if not isinstance(content, Mapping):
        raise ValueError(f"expected a dictionary of tensors, got {type(content).__name__}")
    if "semraft" in content:
        return load_model(content), []
    state = unwrap_state_dict(content)
    left_out = []
    try:
        _, ours = convert(state)
    except FurtherTensors as further:
        left_out = further.names
        _, ours = convert({name: value for name, value in state.items() if name not in left_out})
    return load_model(ours), left_out
