"""One training run: its step and loop, the optimizer, checkpoints, resuming, logging and monitoring."""
