"""The entry point `semraft.cli:main` of the first release, in which `semraft.cli` was a single module."""

import sys
from types import ModuleType


class _CallableModule(ModuleType):
    def __call__(self) -> None:
        self.main()


def make_callable(module_name: str) -> None:
    """Make calling a module call its function `main`.

    `from semraft.cli import main` must give a function to old console scripts and a module to other programs.
    """
    sys.modules[module_name].__class__ = _CallableModule
