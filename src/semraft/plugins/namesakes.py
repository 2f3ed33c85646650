"""Modules of one name in the folders of a plugin, and in the folders that `Folders.rivals` lists.

Python keeps one module per name. The first stays in `sys.modules`, where pickle and the user's script find
it, and leaves only while another plugin imports its own.
"""

import os
import sys
import threading
from contextlib import ExitStack
from types import ModuleType

from semraft.plugins.folders import folder_of, is_site_folder, root_of
from semraft.plugins.plugin_code import PluginCode, file_of

_locks: dict[str, threading.RLock] = {}
"""A lock for each contested name, so that the import of another name never waits."""
_holders: dict[str, Namesakes] = {}
"""The plugin for which each name is set aside at the moment."""


class Namesakes:
    """The neighbors of a plugin whose names are taken by other modules."""

    def __init__(self, code: PluginCode) -> None:
        self._code = code
        self.families: dict[str, dict[str, ModuleType]] = {}
        """Each of these neighbors with its submodules."""

    def set_all_aside(self, undo: ExitStack) -> None:
        """Apply `set_aside` to all namesakes, because `importlib.import_module` runs no import statement."""
        files = (
            file for folder in filter(os.path.isdir, self._code.folders.own) for file in os.listdir(folder)
        )
        for name in sorted(sys.modules.keys() & {file.partition(".")[0] for file in files}):
            self.set_aside(name, undo)

    def set_aside(self, name: str, undo: ExitStack) -> None:
        """If a top-level name is taken, let it mean the plugin's module until `undo` closes."""
        if _holders.get(name) is self or not (name in _holders or self._is_taken(name)):
            return
        undo.enter_context(_locks.setdefault(name, threading.RLock()))
        if self._is_taken(name):  # Another thread may have held it.
            undo.callback(self._restore, name, _holders.get(name), _swap(name, self.families.pop(name, {})))
            _holders[name] = self

    def _restore(self, name: str, holder: Namesakes | None, others: dict[str, ModuleType]) -> None:
        if family := _swap(name, others):
            self.families[name] = family
        del _holders[name]
        if holder is not None:
            _holders[name] = holder

    def _is_taken(self, name: str) -> bool:
        spec = getattr(sys.modules.get(name), "__spec__", None)
        root = root_of(name, spec) if spec is not None and spec.name == name else None
        if spec is None or root is None or name == "semraft" or is_site_folder(root):
            return False
        if name in self.families:
            return True
        # A function may import its neighbor in every step, and a search of `sys.modules` is slow.
        is_own = root in self._code.folders.own and getattr(spec.loader_state, "code", None) is self._code
        return not (is_own and spec.has_location) and any(map(self._is_foreign, family_of(name)))

    def _is_foreign(self, name: str) -> bool:
        """Return whether an imported module is a rival's, or was imported for another version of the code."""
        code = self._code
        spec = getattr(sys.modules.get(name), "__spec__", None)
        if spec is None or not spec.has_location:
            return False
        owner = getattr(spec.loader_state, "code", code)
        shared = (code.sources.keys() & owner.sources.keys()) - {code.file}
        if any(code.sources[file] != owner.sources[file] for file in shared):
            return True
        if root_of(name, spec) not in code.folders.rivals():
            return False
        for part, candidate in code.resolve(name, is_afresh=True):
            is_preferred = root_of(part, candidate) in {
                *code.folders.own,
                *code.folders.script,
                folder_of(""),
            }
            imported = getattr(sys.modules.get(part), "__spec__", None)
            if is_preferred and imported is not None and file_of(candidate) != file_of(imported):
                return True
        return False


def family_of(name: str) -> list[str]:
    """Return the names of an imported module and its submodules."""
    return [module for module in sys.modules.copy() if module == name or module.startswith(f"{name}.")]


def _swap(name: str, family: dict[str, ModuleType]) -> dict[str, ModuleType]:
    """Replace a module and its submodules in `sys.modules`, and return the removed ones."""
    removed = {member: sys.modules.pop(member) for member in family_of(name)}
    sys.modules.update(family)
    return removed
