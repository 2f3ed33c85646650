"""A digest of the files that a kernel can compile in. Numba's cache checks only the kernel's own file."""

import hashlib
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

_IMPORT = re.compile(r"(?m)^(?:from ([\w.]+) )?import (\([^)]*\)|.*)")
"""Matches the imports at the top level, which bind all global names that a kernel can read."""
_DECORATORS = "semraft.ops.kernels.compiled"
"""The module with the options of the compiler. Nothing that it imports is compiled."""


def digest_imports(module: str) -> str:
    """Hash a module and all that it imports from its own top-level package, directly or not."""
    package = sys.modules.get(module.partition(".")[0])
    folder = next(iter(getattr(package, "__path__", ())), None)
    digests = {}
    waiting = [module] if folder else []
    while waiting:
        if (name := waiting.pop()) not in digests:
            # Reloading a module replaces its spec.
            digests[name], imported = _read(
                folder, name, id(getattr(sys.modules.get(name), "__spec__", None))
            )
            waiting += [] if name == _DECORATORS else imported
    return hashlib.sha256(repr(sorted(digests.items())).encode()).hexdigest()


@cache
def _read(folder: str, module: str, version: int) -> tuple[str, list[str]]:
    """Return the digest and the imports of a module as it was first read, or nothing for another name."""
    package, *parts = module.split(".")
    for file in (Path(folder, *parts, "__init__.py"), Path(f"{Path(folder, *parts)}.py")):
        # The letter case counts, because a class may have the name of a module.
        if parts and module in sys.modules and file.is_file():
            source = file.read_bytes()
            names = _imported_names(source.decode(errors="replace"))
            return hashlib.sha256(source).hexdigest(), [
                name for name in names if name.startswith(f"{package}.")
            ]
    return "", []


def _imported_names(source: str) -> Iterator[str]:
    for module, names in _IMPORT.findall(source):
        yield module
        for name in re.findall(r"[\w.]+", names):
            yield f"{module}.{name}" if module else name
