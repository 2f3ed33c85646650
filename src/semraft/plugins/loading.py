"""Import of a plugin from a file or by module name."""

import hashlib
import importlib
import importlib.util
import os
import pickle
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib.machinery import ModuleSpec
from itertools import permutations
from pathlib import Path
from types import ModuleType
from typing import Any

from semraft.plugins.folders import ADDED_FOLDERS
from semraft.plugins.neighbors import Neighborhood
from semraft.plugins.plugin_code import PluginCode
from semraft.storage.paths import PathName, user_path
from semraft.storage.user_code import KINDS, CodeLocation, PluginError, PluginRecord, report_errors, with_code
from semraft.system.notices import option, warn
from semraft.system.shared_state import process_lock

type PluginSource = PathName | ModuleType
"""The path of a Python file, the name of a module, or an imported module."""
type Plugins = PluginSource | Sequence[PluginSource]


@dataclass(frozen=True, kw_only=True, slots=True)
class Plugin:
    """An imported plugin."""

    name: str
    """The value of `--plugin` that imports it from any directory: an absolute path or a module name."""
    sha256: str
    """Digest of its file, or of all Python files of a package."""
    module: ModuleType
    parts: dict[str, dict[Any, Any]]
    """The loss terms, datasets and architectures that the plugin defines, before validation."""
    spec: ModuleSpec | None = None
    """The module's `__spec__` when the parts were read. Reloading the module replaces it."""
    sources: PluginCode | None = None
    """The version of its files that was imported."""

    @property
    def is_current(self) -> bool:
        """Whether its files are as they were imported."""
        return not (self.sources and self.sources.outdated_files())

    def record(self, parts: list[str]) -> PluginRecord:
        """Return the record of the plugin for a run or a network that uses these parts."""
        record = PluginRecord(name=self.name, sha256=self.sha256, parts=parts)
        all_parts = (f"{KINDS[kind]} {name}" for kind, entries in self.parts.items() for name in entries)
        return with_code(record, self.sources.by_name() if self.sources else {}, all_parts)

    @property
    def file(self) -> str:
        """The plugin's file, or its name if it has no file."""
        return getattr(self.module, "__file__", None) or self.name

    def locate_entry(self, kind: str, name: object) -> CodeLocation:
        """Find the line that adds `name` to the dict `kind`, or else the line that defines the dict."""
        return _find_line(self.file, rf"^{kind}\b", rf"""["']{re.escape(str(name))}["']\s*[:\]]""")


REGISTRY_LOCK = process_lock()
"""The lock for every change of the registries, which all threads share."""

_imported: dict[str, Plugin] = {}
"""Plugins by name. A file runs once per process unless it or a neighbor changes."""
_neighborhoods: dict[str, Neighborhood] = {}
"""The modules of each file's last run, even if that has failed."""


def as_sources(plugins: Plugins) -> list[PluginSource]:
    """Convert one plugin or a sequence of plugins to a list."""
    return [plugins] if isinstance(plugins, str | os.PathLike | ModuleType) else list(plugins)


def is_file_name(source: PathName) -> bool:
    """Return whether a plugin is named by a path rather than by a module name."""
    is_dotted = isinstance(source, str) and all(part.isidentifier() for part in source.split("."))
    return not is_dotted or os.fspath(source).endswith(".py")


def import_plugin(source: PluginSource, subject: str = "importing the plugin") -> Plugin:
    """Import a plugin without activating it.

    The folder of a file, or the working directory for a module name, is appended to `sys.path`.

    Args:
        subject: The subject of the error message if the import fails.

    Raises:
        PluginError: The plugin does not exist, or importing it raised an exception.
    """
    if isinstance(source, ModuleType):
        file = getattr(source, "__file__", None)
        name = file if file and source.__name__ == "__main__" else source.__name__
        return _plugin_of(source, name, _read_module(source, Path(file)) if file else None, {})
    if is_file_name(source):
        path = user_path(source).resolve()
        if not path.is_file():
            raise PluginError(f"{option('plugins', os.fspath(source))}: no such file")
        main = sys.modules["__main__"]
        if getattr(main, "__file__", None) and Path(str(main.__file__)).resolve() == path:
            return import_plugin(main)  # A script that names itself must not run a second time.
        name, folder = str(path), path.parent
    else:
        name, folder = str(source), Path.cwd()
    if str(folder) not in sys.path:
        sys.path.append(str(folder))
    importlib.invalidate_caches()
    if not is_file_name(name):
        path = _find_module(name, subject)
    with REGISTRY_LOCK:
        if plugin := _imported.get(name):
            is_reloaded = plugin.spec is not plugin.module.__spec__
            if not is_reloaded and plugin.is_current:
                return plugin
            if not is_reloaded and not is_file_name(name):  # Python imports a module only once.
                remedy = f"reload the module {name}, or pass the file's path"
                warn(f"{path} has changed since it was imported: {remedy}")
                return plugin
        _imported[name] = _import(name, path, subject)
        return _imported[name]


def import_in_worker(source: str, added_folders: Mapping[Path, list[str]]) -> Plugin:
    """Import a plugin in a process that has inherited its caller's `sys.path`, given its ADDED_FOLDERS."""
    for file, folders in added_folders.items():
        ADDED_FOLDERS.setdefault(file, list(folders))
    return import_plugin(source)


def require_distinct_neighbors(names: Sequence[str]) -> None:
    """Raise a PicklingError if pickle, which knows a module by its name, would confuse these plugins."""
    for name1, name2 in permutations([name for name in dict.fromkeys(names) if name in _neighborhoods], 2):
        for family in _neighborhoods[name1].namesakes.families.values():
            for module in sorted(family.keys() & _neighborhoods[name2].specs.keys()):
                raise pickle.PicklingError(f"{name1} and {name2} each have their own module {module}")


def _import(name: str, path: Path, subject: str) -> Plugin:
    before = {kind: dict(registry) for kind, registry in registries().items()}
    try:
        with report_errors(CodeLocation(str(path)), subject):
            if is_file_name(name):
                module, sources = _run_file(path)
            else:
                module = importlib.import_module(name)
                sources = _read_module(module, path)
    finally:
        added = _undo_additions(before)
    return _plugin_of(module, name, sources, added)


def _read_module(module: ModuleType, file: Path) -> PluginCode:
    """Read the code of a plugin that Python has imported by itself."""
    sources = PluginCode(file.resolve(), module.__package__ or "")
    sources.follow_imports(sources.file, module.__package__ or "")
    return sources


def registries() -> dict[str, dict[str, Any]]:
    """Return the registries of the built-in loss terms, datasets and architectures."""
    from semraft.config.architectures import ARCHITECTURES
    from semraft.data import DATASETS
    from semraft.losses.terms import TERMS

    return {"TERMS": TERMS, "DATASETS": DATASETS, "ARCHITECTURES": ARCHITECTURES}


def _undo_additions(before: dict[str, dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """Restore the built-in registries, and return the entries that a plugin added to them directly."""
    added = {}
    for kind, registry in registries().items():
        added[kind] = {name: part for name, part in registry.items() if before[kind].get(name) is not part}
        for name in added[kind].keys() - before[kind].keys():  # Another thread may be reading the rest.
            del registry[name]
        registry.update(before[kind])
    return added


def _plugin_of(
    module: ModuleType, name: str, sources: PluginCode | None, added: dict[str, dict[str, Any]]
) -> Plugin:
    sha256 = _digest(sources.file) if sources else ""
    plugin = Plugin(name=name, sha256=sha256, module=module, parts={}, spec=module.__spec__, sources=sources)
    for kind, registry in registries().items():
        declared = getattr(module, kind, {})
        if hasattr(module, "study") and not _holds_parts(declared):
            declared = {}  # A study file may use these names for settings, such as a list of dataset names.
        if not isinstance(declared, dict):
            where = _find_line(plugin.file, rf"^{kind}\b")
            raise PluginError(
                f"{where}: {kind} must be a dict from names to parts, got {type(declared).__name__}"
            )
        plugin.parts[kind] = added.get(kind, {}) | ({} if declared is registry else declared)
    return plugin


def _holds_parts(value: object) -> bool:
    """Return whether a value is a dict with a function, a class or a `Term` in it."""
    return isinstance(value, dict) and any(
        callable(part) or hasattr(part, "needs") for part in value.values()
    )


def _find_module(name: str, subject: str) -> Path:
    with report_errors(CodeLocation(option("plugins", name)), subject):
        spec = importlib.util.find_spec(name)
    if spec is None or not spec.has_location or spec.origin is None:
        raise PluginError(f"{option('plugins', name)}: no such module; the name of a file must end in .py")
    return Path(spec.origin)


def _run_file(path: Path, may_repeat: bool = True) -> tuple[ModuleType, PluginCode]:
    """Run a file as a module whose name is the same in every process and clashes with no other module."""
    for name, earlier in _neighborhoods.items():
        if name == str(path) or earlier.code.outdated_files():
            earlier.forget_modules()
    module = ModuleType(f"semraft_plugin_{hashlib.sha256(bytes(path)).hexdigest()[:12]}")
    module.__file__ = str(path)
    sys.modules[module.__name__] = module  # Dataclasses and pickle look modules up by name.
    _neighborhoods[str(path)] = neighborhood = Neighborhood(path)
    neighborhood.run(module)
    if may_repeat and neighborhood.code.stale:  # The script has imported an earlier version of a neighbor.
        return _run_file(path, may_repeat=False)
    return module, neighborhood.code


def _digest(path: Path) -> str:
    files = sorted(path.parent.rglob("*.py")) if path.name == "__init__.py" else [path]
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()


def _find_line(file: str, *patterns: str) -> CodeLocation:
    """Search a file for each pattern in turn, starting at the previous match. Return the last match."""
    lines = Path(file).read_text("utf-8", "replace").splitlines() if os.path.isfile(file) else []
    line = 0
    for pattern in patterns:
        numbers = range(max(line, 1), len(lines) + 1)
        line = next((number for number in numbers if re.search(pattern, lines[number - 1])), line)
    return CodeLocation(file, line)
