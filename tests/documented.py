"""Find the names that the manual and the examples use, and the types that those take, return or raise."""

import inspect
import re
import typing
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

INTERNAL_TYPES = ("Backbone",)
"""Types in stable signatures that the reference declares internal."""


def stable_table(root: Path) -> list[str]:
    """Return `module.name` for each name in the table of docs/reference/python.md."""
    rows = re.findall(r"(?m)^\| `(semraft[\w.]*)` \|(.*)\|$", (root / "docs/reference/python.md").read_text())
    return [f"{module}.{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)]


def documented_names(root: Path) -> set[str]:
    """Return `module.name` for each name that a page, a notebook or an example of a checkout uses."""
    names = set(stable_table(root))
    for pattern in ("README.md", "hubconf.py", "docs/**/*.md", "docs/**/*.ipynb", "**/examples/*.py"):
        for text in map(Path.read_text, root.glob(pattern)):
            for module, imported in re.findall(r"from (semraft[\w.]*) import ([\w, ]+)", text):
                names |= {f"{module}.{name.strip()}" for name in imported.split(",")}
            for path, members in re.findall(r"(?m)^::: (\S+)(?:\s+options:\s+members: \[(.*)\])?", text):
                listed = members.split(", ") if members else _definitions(resolve_name(path))
                names |= {f"{path}.{name}" for name in listed}
            for line in text.splitlines():
                for path in re.findall(r"(?<![\w./-])semraft(?:\.\w+)+", line):
                    # A sentence often gives the full path of one name, and only the last part of the next.
                    package = path.rpartition(".")[0]
                    names |= {path, *(f"{package}.{name}" for name in re.findall(r"`(\w+)[`(]", line))}
    return {name for name in names - {"semraft.__file__"} if _is_name_of_a_module(name)}


def _definitions(module):
    members = vars(module).items() if inspect.ismodule(module) else ()
    own = (name for name, value in members if _is_ours(value) and value.__module__ == module.__name__)
    return [name for name in own if not name.startswith("_")]


def _is_name_of_a_module(path):
    with suppress(ImportError, AttributeError, ValueError):
        return not inspect.ismodule(value_of(path))
    return False


def value_of(name):
    module, _, name = name.rpartition(".")
    return getattr(import_module(module), name)


def _is_ours(value):
    return (inspect.isclass(value) or inspect.isfunction(value)) and value.__module__.startswith("semraft")


def _subclasses(kind):
    return [kind, *(deeper for subclass in kind.__subclasses__() for deeper in _subclasses(subclass))]


def with_their_types(names):
    """Return the functions and classes among `names`, and the classes in their annotations and docstrings."""
    found, waiting = set(), list(map(value_of, names))
    exceptions = {kind.__name__: kind for kind in _subclasses(Exception) if _is_ours(kind)}
    while waiting:
        value = waiting.pop()
        waiting += value if isinstance(value, list) else typing.get_args(value)
        value = typing.get_origin(value) or value
        if not _is_ours(value) or value in found or value.__name__ in INTERNAL_TYPES:
            continue
        found.add(value)
        try:
            waiting += typing.get_type_hints(value).values()
        except (NameError, TypeError):  # An annotation in quotes, which only a type checker can evaluate.
            waiting += inspect.get_annotations(value).values()
        waiting += map(exceptions.get, re.findall(r"\w+", value.__doc__ or ""))
        if inspect.isclass(value):
            members = (item for name, item in vars(value).items() if name[0] != "_" or name == "__init__")
            waiting += [getattr(item, "fget", getattr(item, "__func__", item)) for item in members]
    return found
