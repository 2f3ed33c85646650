"""One record for each built-in architecture.

The options and the reports read these records without importing torch, so a record names its builder.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from semraft.config import tensor_names
from semraft.config.tensor_names import Layout, TensorNames
from semraft.storage.pickles import accepts_old_pickles

FlowLoss = Literal["l1", "laplace-mixture"]

PTLFLOW = "ptlflow:"
"""The prefix of the architectures that the library ptlflow defines."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Architecture:
    """What semraft knows of an architecture before it is built. The defaults are RAFT's protocol."""

    title: str
    """The name in messages and reports."""
    about: str = ""
    builder: str = ""
    """The function that builds the network with random weights, as `module:name`."""
    num_updates: int = 12
    """Number of iterations in training, and in a direct call."""
    validation_updates: int = 24
    """Number of iterations in prediction, for weights that state none."""
    flow_loss: FlowLoss = "l1"
    gamma: float = 0.8
    has_batch_norm: bool = True
    is_light: bool = False
    """Whether it has at most about a million parameters, so that it is quick on a CPU but no better than DIS
    as the input of the scene geometry."""
    kept_bytes_px: Mapping[Literal["nothing", "ends"], tuple[int, int]] = field(default_factory=dict)
    """Bytes per pixel that a float32 training step stores for its backward pass, once and per iteration, by
    what it recomputes. Correlation volumes are not included. Half precision needs about half as much."""
    layouts: Mapping[Layout, TensorNames] = field(default_factory=dict)
    """The layouts of its public checkpoints."""


_SEA_RAFT_S = Architecture(
    title="SEA-RAFT S",
    about="SEA-RAFT with the encoders of ResNet-18, and 8.9 million parameters.",
    builder="semraft.models.sea_raft:sea_raft_s",
    num_updates=4,
    validation_updates=4,
    flow_loss="laplace-mixture",
    gamma=0.85,
    kept_bytes_px={"nothing": (4500, 400), "ends": (150, 350)},
    layouts={"princeton": tensor_names.SEA_RAFT},
)

ARCHITECTURES = {
    "large": Architecture(
        title="RAFT large",
        about="RAFT as published, with 5.3 million parameters.",
        builder="semraft.models.raft:raft_large",
        kept_bytes_px={"nothing": (3450, 290), "ends": (90, 230)},
        layouts={"princeton": tensor_names.RAFT_LARGE, "torchvision": tensor_names.TORCHVISION},
    ),
    "small": Architecture(
        title="RAFT small",
        about="RAFT small as published, with 1.0 million parameters.",
        builder="semraft.models.raft:raft_small",
        has_batch_norm=False,
        is_light=True,
        kept_bytes_px={"nothing": (1490, 95), "ends": (65, 95)},
        layouts={"princeton": tensor_names.RAFT_SMALL, "torchvision": tensor_names.TORCHVISION},
    ),
    "tiny": Architecture(
        title="RAFT tiny",
        about="A RAFT for studies on a CPU, with 0.55 million parameters.",
        builder="semraft.models.raft:raft_tiny",
        has_batch_norm=False,
        is_light=True,
        kept_bytes_px={"nothing": (450, 95), "ends": (55, 55)},
    ),
    "sea-raft-s": _SEA_RAFT_S,
    "sea-raft-m": replace(
        _SEA_RAFT_S,
        title="SEA-RAFT M",
        about="SEA-RAFT with the encoders of ResNet-34, and 19.7 million parameters.",
        builder="semraft.models.sea_raft:sea_raft_m",
        kept_bytes_px={"nothing": (7500, 400), "ends": (150, 350)},
    ),
}


def architecture_of(name: str) -> Architecture:
    """Return the record of a built-in architecture, or the defaults for any other name."""
    return ARCHITECTURES.get(name) or Architecture(title=name)
