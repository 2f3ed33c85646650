"""The networks: RAFT, SEA-RAFT, their layers and heads, and the reading of their weight files."""
