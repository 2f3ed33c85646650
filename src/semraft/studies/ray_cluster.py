"""The names that `compat.table` looks for here."""

from semraft.engine.ray_cluster import KNOCK_S, RETRIES

__all__ = ["KNOCK_S", "RETRIES"]
