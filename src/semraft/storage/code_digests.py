"""A digest of the statements of a Python file."""

import ast
import hashlib
from contextlib import suppress
from functools import lru_cache

from semraft.system.shared_state import recorded_warnings


@lru_cache(maxsize=256)
def code_digest(source: bytes) -> str:
    """Compute a digest that ignores comments, docstrings, formatting, and the definition of a study."""
    statements = [statement for statement in parse_source(source).body if not _defines_study(statement)]
    return hashlib.sha256(ascii(_plain(statements)).encode()).hexdigest()[:16]


def parse_source(source: bytes) -> ast.Module:
    """Parse a file. Its warnings and errors are reported only if it is imported."""
    with recorded_warnings(), suppress(SyntaxError, ValueError):
        return ast.parse(source)
    return ast.Module(body=[], type_ignores=[])


def _defines_study(statement: ast.stmt) -> bool:
    match statement:
        case ast.Assign(targets=[ast.Name(id="study")], value=ast.Call(func=ast.Name(id="Study"))):
            return True
    return False


def _plain(node: object) -> object:
    """Convert a syntax tree to lists. Empty fields are omitted, because new versions of Python add some."""
    if isinstance(node, ast.JoinedStr):  # Python 3.12.1 adds empty strings to a nested format specifier.
        node = ast.JoinedStr([part for part in node.values if getattr(part, "value", None) != ""])
    if isinstance(node, ast.AST):
        fields = [(name, _plain(value)) for name, value in ast.iter_fields(node) if value not in (None, [])]
        return [type(node).__name__, *fields]
    if isinstance(node, list):
        return [_plain(item) for item in node if not _is_docstring(item)]
    return node


def _is_docstring(node: object) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
