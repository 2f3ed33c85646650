"""The rule for a reading that may be wrong: it is rejected, unless the source's reading is settled.

A reading is settled once the user has stated the format, or the first labels have been read without a doubt.
One unusual frame then causes only a warning, and stops no job or stream.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from semraft.system import notices
from semraft.system.notices import option, warn, warn_once

is_settled = ContextVar("is_settled", default=False)


class Doubt(ValueError):
    """A reading that may be wrong."""


@contextmanager
def reading_source(settled: bool, issued: set[str]) -> Iterator[None]:
    """Read labels of one source, and skip the warnings that `issued` holds."""
    token = is_settled.set(settled)
    try:
        with warn_once(issued):
            yield
    finally:
        is_settled.reset(token)


def doubt(finding: str, remedy: str) -> None:
    """Raise `Doubt`, or only warn of the finding if the reading is settled."""
    if not is_settled.get():
        raise Doubt(f"{finding}: {remedy}")
    warn(f"objects: {finding}")


def way_to_state(*kinds: str) -> str:
    """Return how the caller states that label images have one of some formats, such as "instances"."""
    options = " or ".join(option("objects_format", kind) for kind in kinds)
    array = "`semraft.Instances(ids)`" if "instances" in kinds else "a mask of bools"
    return options if notices.is_command_line else f"{options} (for an array, {array})"
