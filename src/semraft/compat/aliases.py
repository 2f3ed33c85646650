"""The methods and keywords of release 0.1.0, which the import hook adds so that their files need not."""

import inspect
from collections.abc import Callable
from functools import wraps
from types import ModuleType
from typing import Any

OLD_METHODS = {"semraft.models.raft": [("RAFT", "head_parameters", "optional_parameters")]}
"""For each module: the class, the old name of its method, and the current name."""
OLD_KEYWORDS = {"semraft.training.step": [("training_step", "own_ending", "local_stop_reason")]}
"""For each module: the function, the old name of its parameter, and the current name."""


def add_aliases(module: ModuleType) -> None:
    """Give the classes and functions of a module their old methods and keywords."""
    for name, old, new in OLD_METHODS.get(module.__name__, ()):
        owner = getattr(module, name)
        setattr(owner, old, getattr(owner, new))
    for name, old, new in OLD_KEYWORDS.get(module.__name__, ()):
        setattr(module, name, _with_old_keyword(getattr(module, name), old, new))


def _with_old_keyword(function: Callable[..., Any], old: str, new: str) -> Callable[..., Any]:
    """Return a function that accepts both names of a parameter, and has the released signature."""

    @wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        return function(*arguments, **{new if key == old else key: value for key, value in keywords.items()})

    signature = inspect.signature(function)
    parameters = [
        parameter.replace(name=old) if parameter.name == new else parameter
        for parameter in signature.parameters.values()
    ]
    vars(call)["__signature__"] = signature.replace(parameters=parameters)
    return call
