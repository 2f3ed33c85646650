"""The entry point `semraft.cli:main` of the first release, in which `semraft.cli` was a single module."""

import sys
from importlib import import_module
from types import ModuleType
from typing import Any


class _CallableModule(ModuleType):
    def __call__(self) -> None:
        self.main()


def make_callable(module_name: str) -> None:
    """Make calling a module call its function `main`.

    `from semraft.cli import main` must give a function to old console scripts and a module to other programs.
    """
    sys.modules[module_name].__class__ = _CallableModule


def cli_attribute(name: str) -> Any:
    """Return `main`, `run` or `COMMANDS` as an attribute of the package `semraft.cli`."""
    if name not in ("main", "run", "COMMANDS"):
        raise AttributeError(f"module 'semraft.cli' has no attribute {name!r}")
    module = import_module("semraft.cli.main")
    return module if name == "main" else getattr(module, name)
