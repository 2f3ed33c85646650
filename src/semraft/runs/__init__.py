"""The run directory: its files, their schemas and its lock. This package does not import torch."""
