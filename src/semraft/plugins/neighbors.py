"""The import of a plugin's file and of its neighbors.

Python finds and caches the modules. A neighbor runs from the source that is recorded, and `namesakes` steps
in if `sys.modules` holds a module of its name from the working directory, the script or another plugin.
"""

import builtins
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from semraft.plugins.folders import root_of
from semraft.plugins.importlib_bootstrap import import_in_context
from semraft.plugins.namesakes import Namesakes, family_of
from semraft.plugins.plugin_code import PluginCode, file_of
from semraft.plugins.source_code import imports_in_function
from semraft.system.notices import warn

_importing: ContextVar[tuple[Neighborhood, ExitStack] | None] = ContextVar("importing", default=None)
"""The plugin for which this thread is importing, and what must be undone afterwards."""


class Neighborhood:
    """The modules of one version of a plugin's file."""

    def __init__(self, file: Path) -> None:
        self.code = PluginCode(file)
        self.namesakes = Namesakes(self.code)
        self.specs: dict[str, ModuleSpec] = {}
        """The neighbors that were imported for the plugin, or that it shares with other code."""
        self.shared: set[str] = set()
        """The neighbors that other code has imported, or may import before the plugin's functions do."""

    def run(self, module: ModuleType) -> None:
        """Run the plugin's file as the body of a module."""
        file = self.code.file
        loader = SourceFileLoader(module.__name__, str(file))  # A traceback asks it for the source.
        module.__spec__ = ModuleSpec(module.__name__, loader, origin=str(file), loader_state=self)
        with self.code.folders.adding_again(), _hooks() as hooks, self.importing() as undo:
            self.namesakes.set_all_aside(undo)
            code = compile(self.code.read(file), file, "exec", dont_inherit=True)
            try:
                exec(code, vars(module))
            finally:  # A hidden neighbor may be the cause of an error.
                self._record()
            if any(map(imports_in_function, self.code.sources.values())):
                hooks.pop_all()

    @contextmanager
    def importing(self) -> Iterator[ExitStack]:
        """Attribute the imports of a `with` block to this plugin."""
        with ExitStack() as undo:
            undo.callback(_importing.reset, _importing.set((self, undo)))
            yield undo

    @contextmanager
    def importing_in_function(self, name: str) -> Iterator[None]:
        """Let a `with` block import a name for one of the plugin's functions."""
        self.code.folders.skip_foreign(list(self.code.sources.values()))
        with self.importing() as undo:
            undo.callback(self.code.folders.adopt_new)  # The imported module may add a folder.
            self.prepare(name)
            yield

    def prepare(self, name: str) -> None:
        """Notice the plugin's changes of `sys.path`, and make way for the import of a name."""
        _, undo = _importing.get() or (self, ExitStack())
        if self.code.folders.adopt_new():
            self.namesakes.set_all_aside(undo)
        self.namesakes.set_aside(name.partition(".")[0], undo)

    def forget_modules(self) -> None:
        """Remove the plugin's modules from `sys.modules`, and the shared ones that an edit affects."""
        outdated = self.code.outdated_files()
        for name in sorted({*self.specs, *self.shared}):
            if (spec := getattr(sys.modules.get(name), "__spec__", None)) is None:
                continue
            is_affected = file_of(spec) in outdated if name in self.shared else spec is self.specs[name]
            if is_affected:
                for member in family_of(name):
                    del sys.modules[member]
                package, _, child = name.rpartition(".")
                getattr(sys.modules.get(package), "__dict__", {}).pop(child, None)
            elif spec.loader_state is self:
                spec.loader_state = None
        for name in self.shared:  # A later import of these names is current.
            self.specs.pop(name, None)
        self.shared.clear()

    def _record(self) -> None:
        """Read the neighbors, including those that functions will import, and warn of the hidden ones."""
        file = self.code.file
        folders = self.code.folders
        imported_specs = self.code.follow_imports(file, "", self.prepare)
        for spec in list(self.specs.values()):  # `import_module` names a module in no statement.
            imported_specs |= self.code.follow_imports(file_of(spec), spec.parent or "", self.prepare)
        for name, spec in imported_specs.items():
            if spec.has_location and name not in self.specs and folders.is_users(name, spec):
                self._share(name, spec)
            local_spec = (
                None if "." in name or name in ("semraft", file.stem) else folders.find_own(name, sys.path)
            )
            if local_spec and local_spec.origin and root_of(name, spec) not in folders.own:
                first = spec.origin if spec.has_location else f"its own module {name}"
                warn(f"{local_spec.origin} is not imported, because Python finds {first} first: rename it")

    def _share(self, name: str, spec: ModuleSpec) -> None:
        """Record a neighbor that the plugin has not imported itself."""
        self.shared.add(name)
        if name not in sys.modules:
            return
        self.specs[name] = spec
        if spec.loader_state is None and _was_edited_after_import(spec):
            self.code.stale.add(file_of(spec))
        if not isinstance(spec.loader, _Loader):
            spec.loader_state = self


def _was_edited_after_import(spec: ModuleSpec) -> bool:
    """Return whether a module's file is newer than the bytecode that its import has written."""
    with suppress(OSError):
        is_newer = os.path.getmtime(spec.origin or "") > os.path.getmtime(spec.cached or "")
        return is_newer and not sys.dont_write_bytecode
    return False


class _Finder:
    """Runs Python's own search for a plugin, and gives the user's modules the `_Loader`."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if (importing := _importing.get()) is None:
            return None
        plugin, _ = importing
        folders = plugin.code.folders
        plugin.prepare(name)
        spec = PathFinder.find_spec(name, folders.search_path(name, sys.path if path is None else path))
        if spec is None and name == plugin.code.file.stem:  # An editable package may have its own finder.
            later = sys.meta_path[sys.meta_path.index(PathFinder) + 1 :]
            return next(filter(None, (finder.find_spec(name, path) for finder in later)), None)
        if spec is not None and folders.is_users(name, spec):
            plugin.specs[name] = spec
            plugin.shared.discard(name)
            spec.loader_state = plugin
            if isinstance(spec.loader, SourceFileLoader):
                spec.loader = _Loader(name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    """Compiles the recorded source. Cached bytecode may be older, if a file was edited within a second."""

    def get_code(self, fullname: str) -> CodeType | None:
        if (importing := _importing.get()) is None:
            return super().get_code(fullname)
        return self.source_to_code(importing[0].code.read(Path(self.path).resolve()), self.path)


def _prepare_statement(name: str, scope: Mapping[str, Any]) -> AbstractContextManager[None]:
    """Make way for an import statement. `sys.modules` answers it before a finder could notice a namesake."""
    owner = getattr(scope.get("__spec__"), "loader_state", None)
    if importing := _importing.get():
        importing[0].prepare(name)
    elif isinstance(owner, Neighborhood):
        return owner.importing_in_function(name)
    return nullcontext()


@contextmanager
def _hooks() -> Iterator[ExitStack]:
    """Install the import hooks until the yielded stack closes, unless an earlier plugin needs them."""
    with ExitStack() as undo:
        if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
            finder = _Finder()
            sys.meta_path.insert(sys.meta_path.index(PathFinder), finder)
            undo.callback(sys.meta_path.remove, finder)
            hook = partial(import_in_context, builtins.__import__, _prepare_statement)
            builtins.__import__ = hook
            undo.callback(_remove_hook, hook)
        yield undo


def _remove_hook(hook: partial[ModuleType]) -> None:
    if builtins.__import__ is hook:  # A library that the plugin imports may have wrapped it in its own.
        builtins.__import__ = hook.args[0]
