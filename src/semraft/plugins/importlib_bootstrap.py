"""The function that stands in for `builtins.__import__` while a plugin needs it.

Keep this file's name. `warnings.warn` skips the frames of files whose names contain both "importlib" and
"_bootstrap", so a module's warning with `stacklevel=2` still points at the statement that imports it.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from types import ModuleType
from typing import Any


def import_in_context(
    original: Callable[..., ModuleType],
    context_of: Callable[[str, Mapping[str, Any]], AbstractContextManager[object]],
    name: str,
    globals: Mapping[str, Any] | None = None,
    locals: Mapping[str, Any] | None = None,
    fromlist: Sequence[str] | None = (),
    level: int = 0,
) -> ModuleType:
    """Run an import statement in the context for its absolute name, or its package, and its globals."""
    scope = globals if isinstance(globals, dict) else {}
    with context_of((scope.get("__package__") or "") if level else name, scope):
        return original(name, globals, locals, fromlist, level)
