"""Marks for tests that need more than semraft's required dependencies."""

import importlib.util

import pytest

needs_stand_in = pytest.mark.skipif(
    importlib.util.find_spec("triton") is None,
    reason="the simulated devices need Triton, which exists only for Linux",
)
