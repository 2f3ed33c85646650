"""One version of a plugin's code: its file, and the modules that it imports and that are not installed."""

import sys
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec
from pathlib import Path

from semraft.plugins.folders import Folders, find_in
from semraft.plugins.source_code import imported_names
from semraft.storage.paths import relative_path
from semraft.storage.user_code import OWN_FILE


class PluginCode:
    """The files of a plugin as they were first read.

    Args:
        package: The package of a plugin that is named as a module. It counts even if it is installed.
    """

    def __init__(self, file: Path, package: str = "") -> None:
        self.file = file
        self.folders = Folders(file, package)
        self.sources: dict[Path, bytes] = {}
        self.stale: set[Path] = set()
        """The files whose imported modules are older than their sources."""
        self._package = package
        self._imports: dict[Path, set[Path]] = {}

    def read(self, file: Path) -> bytes:
        """Read a file once, so that an import inside a function gets the version that was recorded."""
        if file not in self.sources:
            self.sources[file] = file.read_bytes()
        return self.sources[file]

    def follow_imports(
        self, file: Path, package: str, prepare: Callable[[str], object] = str
    ) -> dict[str, ModuleSpec]:
        """Read a file and all files that it may import, and return the modules that their statements name.

        Args:
            prepare: A function that is called with each name before it is looked up.
        """
        specs = {}
        waiting = [(file, package)]
        while waiting:
            file, package = waiting.pop()
            if file.suffix != ".py" or file in self._imports or not file.is_file():
                continue
            self._imports[file] = set()
            for name in imported_names(self.read(file), package):
                prepare(name)
                for part, spec in self.resolve(name):
                    specs[part] = spec
                    is_own_package = part.partition(".")[0] == self._package.partition(".")[0]
                    if not (is_own_package or self.folders.is_users(part, spec)):
                        break
                    if spec.origin:
                        is_package = spec.submodule_search_locations is not None
                        waiting.append((file_of(spec), part if is_package else part.rpartition(".")[0]))
                        self._imports[file].add(file_of(spec))
        return specs

    def resolve(self, name: str, is_afresh: bool = False) -> Iterator[tuple[str, ModuleSpec]]:
        """Yield each module that the import of a dotted name runs. `is_afresh` ignores `sys.modules`."""
        path = sys.path
        parts = name.split(".")
        for part in (".".join(parts[: count + 1]) for count in range(len(parts))):
            if part in sys.modules and not is_afresh:
                spec = getattr(sys.modules[part], "__spec__", None)
            else:
                spec = find_in(part, self.folders.search_path(part, path))
            if spec is None:
                return
            path = list(spec.submodule_search_locations or ())
            yield part, spec

    def by_name(self) -> dict[str, bytes]:
        """Return the source of each file, by its path from the plugin's folder."""
        sources = sorted(self.sources.copy().items())
        names = {file: Path(relative_path(file, self.file.parent)).as_posix() for file, _ in sources}
        names[self.file] = OWN_FILE
        return {names[file]: source for file, source in sources}

    def outdated_files(self) -> set[Path]:
        """Return the files that have changed since they were read, and the files that import them."""
        sources = self.sources.copy().items()
        outdated = {file for file, source in sources if not file.is_file() or file.read_bytes() != source}
        outdated |= self.stale
        while more := {file for file, imported in self._imports.items() if imported & outdated} - outdated:
            outdated |= more
        return outdated


def file_of(spec: ModuleSpec) -> Path:
    """Return the real path of a module's file."""
    return Path(spec.origin or "").resolve()
