"""Digests of the statements of a Python file, and of each of its definitions."""

import ast
import copy
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache

from semraft.system.shared_state import recorded_warnings


@lru_cache(maxsize=256)
def code_digest(source: bytes) -> str:
    """Compute a digest that ignores comments, docstrings, formatting, and the definition of a study."""
    return _digest([statement for statement in parse_source(source).body if not _defines_study(statement)])


def entry_digest(source: bytes, tables: tuple[str, ...], table: str, key: str) -> str:
    """Compute a digest of the result of `entry_statements`."""
    return _digest(entry_statements(source, tables, table, key))


@lru_cache(maxsize=256)
def entry_statements(source: bytes, tables: tuple[str, ...], table: str, key: str) -> list[ast.stmt]:
    """Return the code that one entry of a plugin's dicts may depend on.

    It leaves out the study, the other entries of `tables`, and the definitions that only those refer to.
    """
    kept: list[ast.stmt] = []
    others: list[ast.stmt] = []
    for statement in parse_source(source).body:
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Dict() as entries) if name in tables:
                for label, value in zip(entries.keys, entries.values, strict=True):
                    is_other = isinstance(label, ast.Constant) and (name, label.value) != (table, key)
                    (others if is_other else kept).append(ast.Expr(value))
            case _:
                (others if _defines_study(statement) else kept).append(statement)
    of_others = follow_names(others, kept)
    needed = follow_names([statement for statement in kept if statement not in of_others], kept)
    return [statement for statement in kept if statement in needed]


@lru_cache(maxsize=2048)
def split_definitions(source: bytes) -> dict[str, list[ast.AST]]:
    """Group statements by what they define: a name, `Class.method`, `TERMS.name`, or "" for nothing."""
    parts: list[tuple[str, ast.AST]] = []
    for node in parse_source(source).body:
        match node:
            case ast.ClassDef(name=name, body=body):
                methods = [member for member in body if isinstance(member, ast.FunctionDef)]
                parts += [(f"{name}.{method.name}", method) for method in methods]
                parts.append((name, copy.replace(node, body=[part for part in body if part not in methods])))
            case ast.AnnAssign(target=ast.Name(id="TERMS"), value=ast.Dict(keys=keys, values=values)):
                labels = (getattr(key, "value", "") for key in keys)
                parts += [(f"TERMS.{label}", value) for label, value in zip(labels, values, strict=True)]
            case ast.Import(names=aliases) | ast.ImportFrom(names=aliases):
                singles = [copy.replace(node, names=[alias]) for alias in aliases]
                parts += zip(_defined_names(node), singles, strict=True)
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.TypeAlias(name=ast.Name(id=name)):
                parts.append((name, node))
            case _ if not _is_docstring(node):
                parts += [(name, node) for name in _defined_names(node) or [""]]
    definitions: dict[str, list[ast.AST]] = {}
    for name, part in parts:
        definitions.setdefault(name, []).append(part)
    return definitions


def definition_digests(source: bytes) -> dict[str, str]:
    """Compute a digest of each result of `split_definitions`."""
    return {name: _digest(nodes)[:8] for name, nodes in split_definitions(source).items()}


def follow_names(roots: Sequence[ast.AST], statements: Sequence[ast.stmt]) -> set[ast.AST]:
    """Return some nodes together with all top-level definitions that they refer to, however indirectly."""
    reached = set(roots)
    while True:
        names = {node.id for root in reached for node in ast.walk(root) if isinstance(node, ast.Name)}
        more = {statement for statement in statements if not names.isdisjoint(_defined_names(statement))}
        if more <= reached:
            return reached
        reached |= more


def _defined_names(statement: ast.stmt) -> list[str]:
    match statement:
        case ast.FunctionDef(name=name) | ast.ClassDef(name=name) | ast.Assign(targets=[ast.Name(id=name)]):
            return [name]
        case ast.Import(names=aliases) | ast.ImportFrom(names=aliases):
            return [(alias.asname or alias.name).partition(".")[0] for alias in aliases]
    return []


def _digest(statements: Sequence[ast.AST]) -> str:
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
    """Convert a syntax tree to lists. Unused fields are omitted, because new versions of Python add some."""
    if isinstance(node, ast.AST):
        fields = [field for field in ast.iter_fields(node) if field != ("is_lazy", 0)]
        filled = [(name, _plain(value)) for name, value in fields if value not in (None, [])]
        return [type(node).__name__, *filled]
    if isinstance(node, list):
        return [_plain(item) for item in node if not _is_docstring(item)]
    return node


def _is_docstring(node: object) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
