"""Marks for tests that need more than semraft's required dependencies."""

import importlib.util

import pytest
from torch.utils import backend_registration

needs_stand_in = pytest.mark.skipif(
    importlib.util.find_spec("triton") is None
    or not hasattr(backend_registration, "_setup_privateuseone_for_python_backend"),
    reason="the simulated devices need Triton, which exists only for Linux, and torch 2.10 or later",
)
