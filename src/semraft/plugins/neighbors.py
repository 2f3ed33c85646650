"""The modules that a plugin imports from its own folder.

Python keeps one module per name, and finds it on a path that depends on the working directory. A plugin and
its neighbors therefore get their own `__import__`. While it runs, other modules with the names of the
neighbors leave `sys.modules`. A neighbor whose name is free stays there, so that pickle and the user's script
find it.
"""

import builtins
import importlib.util
import os
import pkgutil
import site
import sys
import threading
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Any

from semraft.notices import warn
from semraft.plugins.source_code import code_digest, imported_names
from semraft.storage.paths import relative_path
from semraft.storage.user_code import OWN_FILE

IMPORT_LOCK = threading.RLock()


class Neighborhood:
    """One version of a plugin's file and of its neighbors. It is also their finder in `sys.meta_path`.

    Args:
        package: The package of a plugin that is named as a module.
    """

    def __init__(self, file: Path, package: str = "") -> None:
        self.file = file
        self._package = package
        self._folders = [str(file.parents[len(package.split(".")) if package else 0])]
        self._sources: dict[Path, bytes] = {}
        self._modules: dict[str, ModuleType] = {}
        self._displaced: dict[str, ModuleType] = {}
        self._located: dict[str, ModuleSpec | None] = {}
        self._outer_path: list[str] | None = None
        self._builtins = vars(builtins) | {"__import__": self._import}

    def run(self, module: ModuleType, file: Path) -> None:
        """Run a file as the body of a module. Cached bytecode could be older than the recorded digest."""
        vars(module)["__builtins__"] = self._builtins
        with self._own_modules():
            exec(compile(self._read(file), file, "exec", dont_inherit=True), vars(module))

    def digests(self) -> dict[str, str]:
        """Return the digest of the plugin's code and of each neighbor that it has imported or may import."""
        waiting = [(self.file, self._package)]
        found = set()
        while waiting:
            file, package = waiting.pop()
            if file.suffix == ".py" and file not in found and file.is_file():
                found.add(file)
                for name in imported_names(self._read(file), package):
                    waiting += self._files_of(name)
        names = {file: Path(relative_path(file, self.file.parent)).as_posix() for file in self._sources}
        names[self.file] = OWN_FILE
        return {names[file]: code_digest(source) for file, source in sorted(self._sources.items())}

    def is_current(self) -> bool:
        """Return whether all files are as they were read."""
        return all(file.is_file() and file.read_bytes() == source for file, source in self._sources.items())

    def clashes_with(self, other: "Neighborhood") -> list[str]:
        """Return the names under which two plugins have imported different modules."""
        return [
            name for name, module in self._modules.items() if other._modules.get(name, module) is not module
        ]

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a neighbor, or a module in a package that is a neighbor."""
        if self._locate(name.partition(".")[0]) is None:
            return None
        spec = _find_in(name, self._folders if path is None else path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path, self)
        return spec

    def _read(self, file: Path) -> bytes:
        """Read a file once, so that an import inside a function gets the version that was recorded."""
        if file not in self._sources:
            self._sources[file] = file.read_bytes()
        return self._sources[file]

    def _files_of(self, name: str) -> Iterator[tuple[Path, str]]:
        """Yield the file and the package of each neighbor that importing a dotted name runs."""
        first, *rest = name.split(".")
        is_own_package = first == self._package.partition(".")[0]  # It may be installed.
        spec = _find_in(first, self._folders) if is_own_package else self._locate(first)
        while spec is not None:
            if spec.origin:
                yield Path(spec.origin), spec.parent or ""
            folders = spec.submodule_search_locations
            spec = _find_in(f"{spec.name}.{rest.pop(0)}", folders) if rest and folders else None

    def _locate(self, name: str) -> ModuleSpec | None:
        if name not in self._located:
            self._located[name] = None  # The search for an installed package asks this finder too.
            spec = _find_in(name, self._folders)
            self._located[name] = None if spec is None or _is_installed(spec) else spec
        return self._located[name]

    def _import(
        self,
        name: str,
        globals: Mapping[str, Any] | None = None,
        locals: Mapping[str, Any] | None = None,
        fromlist: Sequence[str] | None = (),
        level: int = 0,
    ) -> Any:
        fromlist = fromlist or ()
        first = name.partition(".")[0]
        if not level and self._outer_path is None:  # A function may repeat its import in every step.
            if not self._locate(first):
                return builtins.__import__(name, globals, locals, fromlist, level)
            if name in self._modules and all(hasattr(self._modules[name], one) for one in fromlist):
                return self._modules[name if fromlist else first]
        with self._own_modules():
            hidden = not level and not self._locate(first) and _find_in(first, self._folders)
            if hidden and hidden.origin not in (None, str(self.file)) and first != "semraft":
                warn(f"{hidden.origin} is not imported, because {first} is an installed module: rename it")
            return builtins.__import__(name, globals, locals, fromlist, level)

    @contextmanager
    def _own_modules(self) -> Iterator[None]:
        """Let the names of the neighbors mean only the neighbors."""
        with IMPORT_LOCK:
            is_outermost = self._outer_path is None
            if is_outermost:
                self._outer_path = list(sys.path)
                sys.meta_path.insert(0, self)
            has_new_folders = self._adopt_folders()
            if is_outermost or has_new_folders:
                self._displace_others()
            try:
                yield
            finally:
                if is_outermost:
                    if self._adopt_folders():
                        self._displace_others()
                    self._restore_others()
                    sys.meta_path.remove(self)
                    self._outer_path = None

    def _adopt_folders(self) -> bool:
        """Add the folders that the plugin has put on `sys.path`, as forks of RAFT do with `core`."""
        added = Counter(sys.path) - Counter(self._outer_path)
        count = len(self._folders)
        for entry in added:
            folder = os.path.realpath(entry)
            if folder not in self._folders and not any(map(Path(folder).is_relative_to, _site_folders())):
                self._folders.insert(0 if entry == sys.path[0] else len(self._folders), folder)
                self._located.clear()
        return len(self._folders) > count

    def _namesakes(self) -> dict[str, ModuleType]:
        """Return the imported modules that have the name of a neighbor, and their submodules."""
        tops = {name for name in sys.modules.copy() if "." not in name and self._locate(name)}
        return {name: module for name, module in sys.modules.copy().items() if name.partition(".")[0] in tops}

    def _displace_others(self) -> None:
        """Keep a namesake only if it was imported from this version of the neighbor's files."""
        namesakes = self._namesakes()
        for top in [name for name in namesakes if "." not in name]:
            family = {name: module for name, module in namesakes.items() if name.partition(".")[0] == top}
            loaders = [getattr(module, "__loader__", None) for module in family.values()]
            owners = {loader.owner for loader in loaders if isinstance(loader, _Loader)} - {self}
            is_same = _location(getattr(family[top], "__spec__", None)) == _location(self._locate(top))
            is_outdated = is_same and not all(owner.is_current() for owner in owners)
            if top in self._modules:
                is_own = self._modules[top] is family[top]
            else:
                is_own = is_same and not is_outdated and (not owners or self.is_current())
            for name in () if is_own else family:
                del sys.modules[name]
                if not is_outdated:
                    self._displaced.setdefault(name, family[name])
        sys.modules.update(self._modules)

    def _restore_others(self) -> None:
        self._modules = self._namesakes()
        for name in self._modules:
            if name.partition(".")[0] in self._displaced:
                del sys.modules[name]
        sys.modules.update(self._displaced)
        self._displaced.clear()


class _Loader(SourceFileLoader):
    def __init__(self, name: str, path: str, owner: Neighborhood) -> None:
        super().__init__(name, path)
        self.owner = owner

    def exec_module(self, module: ModuleType) -> None:
        self.owner.run(module, Path(self.path))


def _find_in(name: str, folders: Sequence[str]) -> ModuleSpec | None:
    """Find a module in some folders. Unlike `PathFinder`, never add other folders to a namespace package."""
    portions: list[str] = []
    for finder in filter(None, map(pkgutil.get_importer, folders)):
        if spec := finder.find_spec(name):
            if spec.loader:
                return spec
            portions += spec.submodule_search_locations or []
    namespace = ModuleSpec(name, None)
    namespace.submodule_search_locations = portions
    return namespace if portions else None


def _location(spec: ModuleSpec | None) -> list[str]:
    if spec is None:
        return []
    return list(
        map(os.path.realpath, [spec.origin] if spec.origin else spec.submodule_search_locations or [])
    )


@cache
def _site_folders() -> list[str]:
    return list(map(os.path.realpath, [*site.getsitepackages(), site.getusersitepackages()]))


def _is_installed(spec: ModuleSpec) -> bool:
    """Return whether an installed module has a neighbor's name. Other packages rely on it, so it wins."""
    if spec.name in sys.stdlib_module_names or spec.name in ("semraft", "__main__"):
        return True
    if (installed := _find_in(spec.name, _site_folders())) and (installed.origin or not spec.origin):
        return True
    if spec.origin:
        return False
    # A plain folder may hold only data, or the repository of a package that is installed from it.
    folders = list(map(Path, spec.submodule_search_locations or []))
    has_code = any(any(folder.glob(pattern)) for folder in folders for pattern in ("*.py", "*/*.py"))
    with suppress(ImportError, ValueError):
        if has_code and (found := importlib.util.find_spec(spec.name)) and found.origin:
            return any(map(Path(found.origin).resolve().is_relative_to, folders))
    return not has_code
