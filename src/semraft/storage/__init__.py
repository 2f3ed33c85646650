"""Checked readers and atomic writes. Nothing here imports torch."""
