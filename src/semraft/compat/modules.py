"""The import hook that resolves the module paths and names in `compat.table`.

An old path gives the same module object as the new one, so classes compare equal and a patched attribute is
seen under both names. Nothing is imported until an old path or name is requested.
"""

import sys
from collections.abc import Iterable
from functools import cache, partial
from importlib import import_module
from importlib.abc import InspectLoader, Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pkgutil import resolve_name
from types import CodeType, ModuleType
from typing import Any, cast

from semraft.compat.aliases import OLD_KEYWORDS, OLD_METHODS, add_aliases
from semraft.compat.table import MOVED_MODULES, OLD_NAMES


def current_path(path: str) -> str:
    """Return the path that a module has in this version.

    One row is applied at a time, the most specific one first, because a module may have left its package
    between two moves of that package.
    """
    prefix = path
    while prefix and prefix not in MOVED_MODULES:
        prefix = prefix.rpartition(".")[0]
    return current_path(MOVED_MODULES[prefix] + path.removeprefix(prefix)) if prefix else path


@cache
def _old_names() -> dict[str, dict[str, str]]:
    """Return the old names by the current path of their module. A moved submodule is one of its package's."""
    names: dict[str, dict[str, str]] = {path: {} for path in (*OLD_METHODS, *OLD_KEYWORDS)}
    for path in MOVED_MODULES:
        package, _, name = path.rpartition(".")
        names.setdefault(current_path(package), {})[name] = path
    for path, renamed in OLD_NAMES.items():
        names.setdefault(current_path(path), {}).update(renamed)
    return names


def _old_attribute(module: ModuleType, name: str) -> Any:
    """Return the replacement of an old name. This is the `__getattr__` of a module that has old names."""
    if name == "__all__":  # `from module import *` asks for it.
        return [*(name for name in vars(module) if not name.startswith("_")), *_star_names(module)]
    replacement = _old_names()[module.__name__].get(name)
    if replacement is None:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module)
    if ":" in replacement:
        return resolve_name(replacement)
    return import_module(replacement) if "." in replacement else getattr(module, replacement)


def _star_names(module: ModuleType) -> list[str]:
    """List the old names that `from module import *` imports, which are all but the submodules."""
    return [name for name, new in _old_names()[module.__name__].items() if ":" in new or "." not in new]


class _CompatibleLoader(Loader):
    """Load a module with its regular loader, and then add its old names.

    A removed module has no loader.
    """

    def __init__(self, loader: Loader | None) -> None:
        self.loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(vars(self).get("loader"), name)

    def exec_module(self, module: ModuleType) -> None:
        if self.loader is not None:
            cast(ModuleSpec, module.__spec__).loader = module.__loader__ = self.loader
            self.loader.exec_module(module)
        add_aliases(module)
        if "__all__" in vars(module):
            module.__all__.extend(_star_names(module))
        vars(module).setdefault("__getattr__", partial(_old_attribute, module))


class MovedModuleFinder(MetaPathFinder, Loader):
    """Import hook that resolves old module paths, and gives modules their old names."""

    def find_spec(
        self, fullname: str, path: Iterable[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return a spec for an old path, or for a module that has old names."""
        if not fullname.startswith("semraft."):
            return None
        if (current := current_path(fullname)) != fullname:
            if (current_spec := find_spec(current)) is None:
                return None
            alias = ModuleSpec(fullname, self, origin=current_spec.origin, loader_state=current)
            alias.submodule_search_locations = current_spec.submodule_search_locations
            return alias
        if fullname not in _old_names():
            return None
        finders = (finder for finder in sys.meta_path if not isinstance(finder, MovedModuleFinder))
        specs = (
            finder.find_spec(fullname, None if path is None else list(path), target) for finder in finders
        )
        spec = next(filter(None, specs), None)
        spec = spec or ModuleSpec(fullname, None, is_package=True)
        spec.loader = _CompatibleLoader(spec.loader)
        return spec

    def get_code(self, fullname: str) -> CodeType:
        """Return the code of the current module, which `python -m` runs."""
        spec = find_spec(current_path(fullname))
        assert spec is not None
        return cast(CodeType, cast(InspectLoader, spec.loader).get_code(spec.name))

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty placeholder by the current module: an import returns what `sys.modules` holds."""
        assert module.__spec__ is not None
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state)


def install_finder() -> None:
    """Make the old import paths and names available."""
    # It comes first because the standard finder would load the submodule of a moved package a second time.
    sys.meta_path.insert(0, MovedModuleFinder())
