"""The imports that a Python file's syntax shows."""

import ast
import importlib.util
from contextlib import suppress
from functools import lru_cache

from semraft.storage.code_digests import parse_source


@lru_cache(maxsize=256)
def imported_names(source: bytes, package: str) -> tuple[str, ...]:
    """Return the absolute name of everything that a module of `package` imports, also inside functions."""
    names: list[str] = []
    for node in ast.walk(parse_source(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            with suppress(ImportError):  # Running the statement reports it.
                module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                names += [f"{module}.{alias.name}" for alias in node.names]
    return tuple(names)


def imports_in_function(source: bytes) -> bool:
    """Return whether a file has an import statement that may run after the file itself."""
    nodes = ast.walk(parse_source(source))
    functions = (node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
    return any(isinstance(node, ast.Import | ast.ImportFrom) for one in functions for node in ast.walk(one))
