"""Entry points for torch.hub, as in `torch.hub.load(CHECKOUT, "raft_small", source="local")`."""

import sys
from pathlib import Path

dependencies = ["torch", "numpy", "numba", "scipy", "cv2", "isal", "safetensors", "jaxtyping", "msgspec"]

sys.path.insert(0, str(Path(__file__).parent / "src"))

import semraft  # noqa: E402


def raft_large(weights=""):
    """Build RAFT large. `weights` is a file or a name from `semraft weights`. Default: random weights."""
    return semraft.load(weights, arch="large") if weights else semraft.raft_large()


def raft_small(weights=""):
    """Build RAFT small. `weights` is a file or a name from `semraft weights`. Default: random weights."""
    return semraft.load(weights, arch="small") if weights else semraft.raft_small()


def sea_raft_s(weights=""):
    """Build SEA-RAFT S. `weights` is a file or a name from `semraft weights`. Default: random weights."""
    return semraft.load(weights, arch="sea-raft-s") if weights else semraft.sea_raft_s()


def sea_raft_m(weights=""):
    """Build SEA-RAFT M. `weights` is a file or a name from `semraft weights`. Default: random weights."""
    return semraft.load(weights, arch="sea-raft-m") if weights else semraft.sea_raft_m()
