"""The entries of `sys.path` that belong to each plugin, and the entries that they precede."""

import os
import site
import sys
import sysconfig
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

from semraft.plugins.source_code import uses_path_in_function

ADDED_FOLDERS: dict[Path, list[str]] = {}
"""The folders that each plugin's file has put on `sys.path`. A worker gets them together with that path."""
_seen_path: list[str] = []
_first_paths: dict[Path, set[str]] = {}
"""The folders of `sys.path` when each plugin's file first ran."""
_unmoved: set[str] = set()
"""The ADDED_FOLDERS that other code may have added instead, and that therefore keep their places."""


class Folders:
    """The folder of a plugin's file, and the folders that it adds to `sys.path`.

    Args:
        package: The package of the file, if it has one. The folder is then the one that holds that package.
    """

    def __init__(self, file: Path, package: str = "") -> None:
        self._file = file
        self.own = {str(file.parents[len(package.split(".")) if package else 0])}
        self.script: set[str] = set()
        """The folder of the user's script, if there is one."""
        self._newer: set[str] = set()
        self._is_running = False

    @contextmanager
    def adding_again(self) -> Iterator[None]:
        """Let a `with` block run the file on a path without the folders that an earlier run has added."""
        removed = []
        for folder in ADDED_FOLDERS.get(self._file, []):
            entries = [entry for entry in _entries(sys.path) if folder_of(entry) == folder]
            if entries and folder not in _unmoved:
                sys.path.remove(entries[0])
                removed.append(folder)
        ADDED_FOLDERS[self._file] = sorted(_unmoved.intersection(ADDED_FOLDERS.get(self._file, [])))
        present = set(map(folder_of, _entries(sys.path)))
        # An edit must not swap a neighbor for a module of a folder that has joined the path since.
        self._newer = present - _first_paths.setdefault(self._file, present)
        _seen_path[:] = sys.path
        self.script = _script_folder()
        self._is_running = True
        try:
            yield
        finally:
            self._is_running = False
            present = set(map(folder_of, _entries(sys.path)))
            unused = [folder for folder in removed if folder not in present]
            sys.path += unused  # Other code may rely on them.
            ADDED_FOLDERS[self._file] += unused
            _seen_path[:] = sys.path

    def skip_foreign(self, sources: Collection[bytes]) -> None:
        """Keep `adopt_new` from taking the entries that other code has added before it calls the plugin.

        Python does not record who has added an entry, so the plugin's sources decide.
        """
        if self._is_running or sys.path == _seen_path:
            return
        if not any(map(uses_path_in_function, sources)):
            _seen_path[:] = sys.path
        for folder in _new_folders():
            if not any(os.fsencode(Path(folder).name) in source for source in sources):
                _unmoved.add(folder)

    def adopt_new(self) -> bool:
        """Take the entries that were added to `sys.path` since the last call, and return whether any were."""
        if sys.path == _seen_path:
            return False
        added = _new_folders()
        _seen_path[:] = sys.path
        ADDED_FOLDERS[self._file] += added
        self.own.update(added)
        return bool(added)

    def rivals(self) -> set[str]:
        """Return the working directory and the folders of the script and of other plugins, which yield."""
        others = {folder for file, added in ADDED_FOLDERS.copy().items() for folder in (file.parent, *added)}
        folders = (
            {folder_of(""), *self.script, *map(str, others), *self._newer} - self.own - _linked_folders()
        )
        return {folder for folder in folders if not is_site_folder(folder)}

    def search_path(self, name: str, path: Iterable[str]) -> list[str]:
        """Return `sys.path`, or a package's `__path__`, without the entries that would hide a neighbor."""
        entries = _entries(path)
        if name == self._file.stem:  # A plugin may have the name of the package that it wraps.
            entries = [entry for entry in entries if folder_of(entry) != str(self._file.parent)]
        if not self.find_own(name, entries):
            return entries
        rivals = self.rivals()
        hiding = [entry for entry in entries if folder_of(entry, name.count(".")) in rivals]
        parts = [entry for entry in hiding if (spec := find_in(name, [entry])) and not spec.has_location]
        return [entry for entry in entries if entry not in hiding] + parts

    def find_own(self, name: str, path: Iterable[str]) -> ModuleSpec | None:
        """Find a module in the plugin's part of a path. A folder without any Python file is not a module."""
        spec = find_in(
            name, [folder for folder in _entries(path) if folder_of(folder, name.count(".")) in self.own]
        )
        if spec is None or spec.has_location:
            return spec
        parts = map(Path, spec.submodule_search_locations or ())
        return spec if any(any(part.glob("*.py")) or any(part.glob("*/*.py")) for part in parts) else None

    def is_users(self, name: str, spec: ModuleSpec) -> bool:
        """Return whether a module is the user's own code, as opposed to an installed one."""
        folder = root_of(name, spec)
        if folder is None or is_site_folder(folder) or name.partition(".")[0] in ("semraft", "__main__"):
            return False
        libraries = map(folder_of, filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep)))
        return folder in self.own or folder not in _linked_folders().union(libraries)


def _new_folders() -> list[str]:
    entries = _entries((Counter(sys.path) - Counter(_seen_path)).elements())
    return [folder for folder in map(folder_of, entries) if not is_site_folder(folder)]


def _script_folder() -> set[str]:
    """Return the folder of the running script, or the entry with which the script has replaced it."""
    main = sys.modules["__main__"]
    if not (file := getattr(main, "__file__", None)):
        return set()
    folders = list(map(folder_of, _entries(sys.path)))
    if (folder := os.path.dirname(folder_of(file))) in folders:
        return {folder}
    had_first_entry = getattr(main, "__spec__", None) is None and not sys.flags.safe_path
    return set(folders[:1]) if had_first_entry else set()


def find_in(name: str, entries: Iterable[str]) -> ModuleSpec | None:
    """Ask Python for the last part of a dotted name, so that its package need not be imported."""
    return PathFinder.find_spec(name.rpartition(".")[2], list(entries))


def folder_of(entry: str, levels_up: int = 0) -> str:
    """Return the real path of an entry of a search path, or of a folder above it."""
    return _real_path(os.path.abspath(os.path.join(entry, *[os.pardir] * levels_up)))


def root_of(name: str, spec: ModuleSpec) -> str | None:
    """Return the folder of `sys.path` in which a module was found, or None if it has no file or folder."""
    place = next(iter(spec.submodule_search_locations or ()), spec.origin if spec.has_location else None)
    return folder_of(place, name.count(".") + 1) if isinstance(place, str) else None


@cache
def is_site_folder(folder: str) -> bool:
    """Return whether a folder belongs to the standard library, or is one into which pip installs."""
    path = Path(folder)
    is_standard = path.is_relative_to(folder_of(sysconfig.get_path("stdlib")))
    has_site_name = not {"site-packages", "dist-packages", "DLLs"}.isdisjoint(path.parts)
    return is_standard or has_site_name or any(path.glob("*.dist-info"))


@cache
def _linked_folders() -> frozenset[str]:
    """Return the folders of editable installations, which `.pth` files name."""
    sites = map(Path, [*site.getsitepackages(), site.getusersitepackages()])
    files = [file for folder in sites for file in folder.glob("*.pth")]
    lines = [(file.parent, line) for file in files for line in os.fsdecode(file.read_bytes()).splitlines()]
    return frozenset(folder_of(os.path.join(folder, line)) for folder, line in lines)


def _entries(path: Iterable[object]) -> list[str]:
    return [entry for entry in path if isinstance(entry, str)]  # Python ignores a `Path`.


@cache
def _real_path(path: str) -> str:
    return os.path.realpath(path)
