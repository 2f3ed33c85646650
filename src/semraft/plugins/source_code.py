"""The imports and the changes of `sys.path` that a Python file's syntax shows."""

import ast
import importlib.util
import re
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
    nodes = (node for function in _functions(source) for node in ast.walk(function))
    return any(isinstance(node, ast.Import | ast.ImportFrom) for node in nodes)


@lru_cache(maxsize=256)
def uses_path_in_function(source: bytes) -> bool:
    """Return whether a file has a statement that may change `sys.path` after the file itself has run."""
    pattern = r"sys\.path\b|\bpath\.(insert|append|extend)\(|\baddsitedir\("
    return any(re.search(pattern, ast.unparse(function)) for function in _functions(source))


def _functions(source: bytes) -> list[ast.AST]:
    nodes = ast.walk(parse_source(source))
    return [node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
