"""The definitions of semraft that some work may run. They are found from the names that the source uses."""

import ast
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from typing import NamedTuple

from semraft.storage import own_code
from semraft.storage.code_digests import split_definitions

ALL_LAYERS = "all layers"
"""The name that stands for every class of layers, if a network is not known."""


class Scope(NamedTuple):
    """Some work, such as a training run or the pass of a network."""

    roots: tuple[str, ...]
    """The definitions at which it begins, such as `training/loop.py:train`."""
    names: frozenset[str] = frozenset()
    """Its loss terms and the classes of its layers, which run only if they are named here, and any other
    definitions that a plugin uses."""

    def select(self, edits: Mapping[str, str]) -> own_code.Edits:
        """Return the edits that may act on the work. A key without a definition stands for a whole file."""
        if not edits:
            return {}
        reached = _reach(self, frozenset(own_code.present_sources().items()))
        return {key: digest for key, digest in edits.items() if key in reached}


@lru_cache(maxsize=64)
def _reach(scope: Scope, editable: frozenset[tuple[str, bytes]]) -> set[str]:
    sources = dict(editable)
    unused = set() if ALL_LAYERS in scope.names else _find_layers(sources) - scope.names
    listed = split_definitions(sources.get("losses/terms.py", b"")).items()
    terms = {ast.unparse(nodes[0]) for name, nodes in listed if name.startswith("TERMS.")}
    waiting = list(scope.roots)
    for file, source in sources.items():
        named = (name for name in split_definitions(source) if name.removeprefix("TERMS.") in scope.names)
        waiting += [f"{file}:{name}" for name in named]
    reached = set()
    while waiting:
        file, _, name = (key := waiting.pop()).partition(":")
        # The code around the losses names a term only to ask whether a run has it.
        if key in reached or (name in unused if file in sources else name in terms):
            continue
        reached |= {key, file}
        source = sources.get(file) or _read(file)
        known = split_definitions(source).keys() | own_code.read_released().get(file, {}).keys()
        methods = (other for other in known if other.startswith(f"{name}.") and name != "TERMS")
        waiting += [f"{file}:{other}" for other in ("", *methods)]
        waiting += _references(file, source, name)
    return reached


def _references(file: str, source: bytes, name: str) -> Iterator[str]:
    """Yield what a definition names, in its own file and in the files that it imports from."""
    definitions = split_definitions(source)
    nodes = [node for statement in definitions.get(name, ()) for node in ast.walk(statement)]
    names = {used for statement in definitions.get(name, ()) for used in _outer_names(statement)}
    attributes = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    yield from (f"{file}:{other}" for other in names)
    for node in (*nodes, *(statement for other in names for statement in definitions.get(other, ()))):
        if isinstance(node, ast.ImportFrom):
            package = ["semraft", *file.split("/")[: -node.level]] if node.level else []
            first, *parts = [*package, *(node.module or "").split(".")]
            for alias in node.names if first == "semraft" else ():
                if node in nodes:
                    yield f"{_file_of(*parts)}:{alias.name}"
                if module := _file_of(*parts, alias.name):
                    yield from (f"{module}:{attribute}" for attribute in attributes)


def _outer_names(statement: ast.AST) -> set[str]:
    """Return the names in a statement, apart from those that mean a parameter of its function."""
    names = {node.id for node in ast.walk(statement) if isinstance(node, ast.Name)}
    if not isinstance(statement, ast.FunctionDef):
        return names
    parameters = {node.arg for node in ast.walk(statement.args) if isinstance(node, ast.arg)}
    return (names - parameters).union(*map(_outer_names, (statement.args, *statement.decorator_list)))


def _find_layers(sources: Mapping[str, bytes]) -> set[str]:
    """Return the names of the classes that derive from torch's modules."""
    nodes = (parts[0] for source in sources.values() for parts in split_definitions(source).values())
    bases = {node.name: set(map(ast.unparse, node.bases)) for node in nodes if isinstance(node, ast.ClassDef)}
    layers = {base for names in bases.values() for base in names if base.startswith("nn.")}
    while more := {name for name, names in bases.items() if names & layers} - layers:
        layers |= more
    return layers


@cache
def _file_of(*parts: str) -> str:
    stem = own_code.PACKAGE.joinpath(*parts)
    files = (file for file in (stem / "__init__.py", stem.with_suffix(".py")) if parts and file.is_file())
    return next((file.relative_to(own_code.PACKAGE).as_posix() for file in files), "")


@cache
def _read(file: str) -> bytes:
    path = own_code.PACKAGE / file
    return path.read_bytes() if path.is_file() else b""
