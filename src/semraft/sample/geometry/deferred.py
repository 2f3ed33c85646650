"""Fields of a result that are computed only if they are read."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any


class Deferring:
    """The base of a dataclass with slots. Copying, pickling and `dataclasses.replace` read all its fields."""

    __slots__ = ("_makers",)

    def _defer(self, **makers: Callable[[], Any]) -> None:
        """Defer these fields of a new instance. Each is computed by its function when it is first read."""
        object.__setattr__(self, "_makers", makers)
        for name in makers:
            object.__delattr__(self, name)

    if not TYPE_CHECKING:  # A type checker would accept any name.

        def __getattr__(self, name: str) -> Any:
            if name in getattr(self, "__dataclass_fields__", ()):
                object.__setattr__(self, name, self._makers[name]())
            return object.__getattribute__(self, name)
