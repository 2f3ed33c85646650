"""The run directory: its files, their schema and its lock. Nothing here imports torch."""
