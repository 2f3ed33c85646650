"""Pass a function's arguments on by name, so that only its signature lists them."""

import inspect
from collections.abc import Callable, Mapping
from typing import Any


def arguments_for(callee: Callable[..., Any], scope: Mapping[str, Any], /, **changes: Any) -> dict[str, Any]:
    """Return the values in a caller's `locals()` that `callee` has parameters for, updated with `changes`.

    mypy cannot check such a call, so each caller has a row in tests/unit/config/test_arguments.py.
    """
    return {name: scope[name] for name in inspect.signature(callee).parameters if name in scope} | changes
