"""The fixture for tests that write plugins and their neighbors."""

import builtins
import importlib
import sys

import pytest


@pytest.fixture
def in_own_folder(tmp_path, monkeypatch, own_imports):
    """Work in an empty folder that is first on the path, as in a notebook, and remove the import hooks."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(builtins, "__import__", builtins.__import__)
    sys.path.insert(0, "")
    importlib.invalidate_caches()  # Python remembers where a relative entry has led.
