"""Validating file readers and atomic file writes. This package does not import torch."""
