"""The tables of networks that earlier releases offered. See `compat.table`."""

from semraft.config.architectures import ARCHITECTURES
from semraft.models.raft import raft_large, raft_small, raft_tiny

RAFT_BUILDERS = {"large": raft_large, "small": raft_small, "tiny": raft_tiny}
KEPT_BYTES_PX = {
    mode: {arch: ARCHITECTURES[arch].kept_bytes_px[mode] for arch in RAFT_BUILDERS}
    for mode in ARCHITECTURES["large"].kept_bytes_px
}
