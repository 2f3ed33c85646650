"""Find the Python names that the manual shows."""

import inspect
import re
import typing
from contextlib import suppress
from pkgutil import resolve_name

from tests.manual import DOCS, ROOT


def manual_text():
    """Return the README and all pages of the manual as one text."""
    return "\n".join(page.read_text("utf-8") for page in (ROOT / "README.md", *DOCS.rglob("*.md")))


def shown_names():
    """Return `module.name` for each name that the manual imports, or lists in a table of modules."""
    text = manual_text()
    rows = re.findall(r"(?m)^\| `(semraft[\w.]*)` \|(.*)\|$", text)
    names = {f"{module}.{name}" for module, cell in rows for name in re.findall(r"`(\w+)`", cell)}
    for module, imported in re.findall(r"from (semraft[\w.]*) import ([\w, ]+)", text):
        names |= {f"{module}.{name.strip()}" for name in imported.split(",")}
    names |= set(re.findall(r"(?<![\w./-])semraft(?:\.\w+)+", text))
    return sorted(filter(_is_member_of_a_module, names))


def _is_member_of_a_module(path):
    with suppress(ImportError, AttributeError, ValueError):
        return not path.endswith("__file__") and not inspect.ismodule(value_of(path))
    return False


def value_of(name):
    """Return the value of `module.name`. A module may have the name of one of its package's functions."""
    module, _, name = name.rpartition(".")
    return resolve_name(f"{module}:{name}")


def accepted_parameters(function):
    """Return the parameters of a function or a class, with the keywords that it takes through `Unpack`."""
    parameters = dict(inspect.signature(function).parameters)
    for parameter in list(parameters.values()):
        if typing.get_origin(parameter.annotation) is typing.Unpack:
            (keywords,) = typing.get_args(parameter.annotation)
            for name in keywords.__annotations__:
                parameters[name] = inspect.Parameter(name, parameter.KEYWORD_ONLY, default=None)
    return parameters


def parameters_of(name):
    """List the parameters of `module.name` or `module.Class:method` in their order.

    Optional ones end with `=`, and keyword-only ones follow a `*`.
    """
    path, _, member = name.partition(":")
    value = getattr(value_of(path), member) if member else value_of(path)
    is_callable = inspect.isfunction(value) or inspect.isclass(value)
    if not is_callable or not value.__module__.startswith("semraft"):
        return []
    if inspect.isclass(value) and issubclass(value, BaseException | dict):
        return []
    positional = []
    by_keyword = []
    for key, parameter in accepted_parameters(value).items():
        if key[0] != "_" and parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            group = by_keyword if parameter.kind is parameter.KEYWORD_ONLY else positional
            group.append(key if parameter.default is parameter.empty else f"{key}=")
    return [*positional, "*", *by_keyword] if by_keyword else positional


def broken_parameters(promised, present):
    """List the parameters with which a call that fits `promised` does not fit `present`."""
    positional = promised[: promised.index("*")] if "*" in promised else promised
    moved = [name for at, name in enumerate(positional) if present[at : at + 1] not in ([name], [f"{name}="])]
    lost = [name for name in promised if name != "*" and not {name, f"{name}="} & set(present)]
    required = [name for name in present if name[-1] not in "*=" and name not in promised]
    return sorted({*moved, *lost, *required})
