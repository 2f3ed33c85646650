"""A digest of what a user has added to a network beside its weights: code, hooks and settings."""

import dis
import inspect
import sys
from argparse import Namespace
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import is_dataclass
from enum import Enum
from functools import partial
from pathlib import Path
from types import CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace
from weakref import WeakKeyDictionary

import numpy as np
import torch
from torch import Tensor, nn

from semraft.models.tensor_files import digest_of
from semraft.storage.digests import digest
from semraft.storage.hashes import digest_files

LIBRARIES = ("semraft", "torch")
"""The packages whose upgrade leaves a finished job finished."""


_MUTABLE = (list, dict, Tensor, np.ndarray)
"""The types that hold a cache or a log as often as a setting."""
_BOOKKEEPING = frozenset({*vars(nn.Module()), "source", "plugin"})
"""The attributes that torch and semraft keep in a user's module."""
_FIRST_VALUES: WeakKeyDictionary[nn.Module, dict[str, object]] = WeakKeyDictionary()
"""The mutable attributes of each module when it was first described. A prediction may fill them, and the
same module must resume its job afterwards."""


def digest_user_parts(network: nn.Module) -> str:
    """Hash the user's classes and hooks, and the functions, constants and attributes that they name.

    Installed packages are left out, so that the digest outlasts their upgrade. It is empty for a network
    that has nothing else.
    """
    reader = _Reader()
    parts: list[object] = []
    for name, module in network.named_modules():
        hooks = *module._forward_pre_hooks.values(), *module._forward_hooks.values()
        code = [
            reader.describe(definition) for definition in (type(module), vars(module).get("forward"), *hooks)
        ]
        if any(code):
            parts.append((name, code))
    names = reader.names - _BOOKKEEPING
    parts += [_describe_settings(module, names) for module in network.modules() if _is_users(type(module))]
    return digest(parts) if parts else ""


def _describe_settings(module: nn.Module, names: set[str]) -> dict[str, object]:
    """Describe a module's attributes of these names, including the buffers that its state dict omits."""
    values = vars(module) | {name: module._buffers.get(name) for name in module._non_persistent_buffers_set}
    present = {name: _Reader(names).describe(values[name]) for name in sorted(names & values.keys())}
    first = _FIRST_VALUES.setdefault(module, present)
    settings = {
        name: first.get(name) if isinstance(values[name], _MUTABLE) else value
        for name, value in present.items()
    }
    return {name: value for name, value in settings.items() if value is not None}


class _Reader:
    """Converts code and settings to plain values, and collects the names that the code uses."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        self.names = set(names)
        self._visited: dict[int, object] = {}

    def describe(self, value: object) -> object:
        """Return plain values, or None for installed code and for objects of unknown meaning."""
        if isinstance(value, str | bytes | int | float | np.generic | Enum | slice):
            return repr(value)
        if isinstance(value, tuple):
            return [self.describe(item) for item in value]
        if id(value) in self._visited:
            return None
        self._visited[id(value)] = value  # A freed object would pass its id on.
        if isinstance(value, type | FunctionType | ModuleType):
            return self._describe_code(value)
        return self._describe_container(value)

    def _describe_container(self, value: object) -> object:
        match value:
            case list():
                return self.describe(tuple(value))
            case dict():
                return self.describe(tuple(value.items()))
            case frozenset():
                return sorted(repr(self.describe(item)) for item in value)
            case np.ndarray() if not value.dtype.hasobject:
                return digest(value)
            case Tensor() if value.layout == torch.strided and not (value.is_quantized or value.is_meta):
                return digest_of({"": value})
            case partial():
                return self.describe((value.func, value.args, value.keywords))
            case MethodType() | staticmethod() | classmethod():
                return self.describe(value.__func__)
            case property():
                return self.describe(value.fget)
        if isinstance(value, Namespace | SimpleNamespace) or is_dataclass(value):
            # The arguments of a script also hold values that the network does not read.
            used = sorted(filter(_is_written, self.names.intersection(dir(value))))
            return self.describe({name: getattr(value, name, None) for name in used})
        return None

    def _describe_code(self, code: type | FunctionType | ModuleType) -> object:
        if not _is_users(code):  # It may be a decorator, such as `torch.no_grad`, around the user's function.
            return self.describe(vars(code).get("__wrapped__"))
        file = _source_file(code)
        parts: list[object] = [None if file is None else digest_files([file])]
        if isinstance(code, type):
            members = [value for name, value in vars(code).items() if _is_written(name)]
            parts += filter(None, map(self._describe_constant, (*code.__bases__, *members)))
        elif isinstance(code, FunctionType):
            blocks = list(_code_blocks(code.__code__))
            names = {name for block in blocks for name in block.co_names}
            texts = (value for block in blocks for value in block.co_consts if isinstance(value, str))
            self.names.update(names, texts)  # `getattr` takes a name as text.
            if file is None:  # Unlike a file, the bytecode depends on the version of Python.
                parts += [self.describe((block.co_code, block.co_names, block.co_consts)) for block in blocks]
            parts += filter(None, map(self._describe_constant, _outer_values(code, names)))
        return parts

    def _describe_constant(self, value: object) -> object:
        return None if isinstance(value, _MUTABLE) else self.describe(value)


def _is_written(name: str) -> bool:
    """Return whether a name is not one that Python adds, such as `__file__`."""
    return not name.startswith("__") or name in ("__init__", "__call__")


def _code_blocks(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of a function, and of the functions and comprehensions in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _code_blocks(constant)


def _outer_values(function: FunctionType, names: set[str]) -> Iterator[object]:
    """Yield a function's defaults and closure, and the values of its names in its own and other modules."""
    yield from function.__defaults__ or ()
    yield from (function.__kwdefaults__ or {}).values()
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # The variable has not been assigned.
            yield cell.cell_contents
    steps = (step for block in _code_blocks(function.__code__) for step in dis.get_instructions(block))
    read = {step.argval for step in steps if step.opname == "LOAD_GLOBAL"}
    scopes = [{name: function.__globals__.get(name) for name in read}]
    for scope in scopes:
        for value in [scope[name] for name in sorted(names & scope.keys()) if _is_written(name)]:
            yield value
            is_module = isinstance(value, ModuleType) and _is_users(value)
            if is_module and all(vars(value) is not known for known in scopes):
                scopes.append(vars(value))


def _source_file(code: type | FunctionType | ModuleType) -> Path | None:
    """Return the file that defines some code. A notebook's cell and a console have none."""
    with suppress(TypeError, OSError):
        file = Path(inspect.getfile(code))
        return file if file.is_file() else None
    return None


def _is_users(code: type | FunctionType | ModuleType) -> bool:
    """Return whether code is neither Python's own nor that of an installed package."""
    if isinstance(code, FunctionType):  # A decorator copies `__module__` from the function that it wraps.
        home = code.__globals__.get("__name__")
    else:
        home = code.__name__ if isinstance(code, ModuleType) else code.__module__
    package = str(home).partition(".")[0]
    if package in LIBRARIES or package in sys.stdlib_module_names:
        return False
    file = _source_file(code)
    return file is None or {"site-packages", "dist-packages"}.isdisjoint(file.parts)
