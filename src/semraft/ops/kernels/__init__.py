"""Compiled code that speeds up an operation, and the choice between it and plain PyTorch."""
