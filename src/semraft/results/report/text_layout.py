"""Wrap sentences and align tables for the terminal."""

import re
import textwrap
from collections.abc import Sequence

from markupsafe import Markup

WIDTH = 110

_NO_BREAK = "\N{NO-BREAK SPACE}"


def align(cells: Sequence[Sequence[str]], to_left: bool = False) -> str:
    """Format a table. The columns after the first are aligned to the right, unless `to_left` is set."""
    justify = str.ljust if to_left else str.rjust
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return "\n".join(
        "  ".join([line[0].ljust(widths[0]), *map(justify, line[1:], widths[1:], strict=False)]).rstrip()
        for line in cells
    )


def unbroken(text: str) -> str:
    """Join numbers to their units with no-break spaces, so that a line is never wrapped between them."""
    return text.replace(" %", f"{_NO_BREAK}%").replace(" px", f"{_NO_BREAK}px")


def mark_commands(text: str) -> Markup:
    """Escape a text for a page. A command or an option in backticks becomes code that wraps between words."""
    parts = re.split("`((?:semraft |--)[^`]*)`", text)
    for at in range(1, len(parts), 2):
        words = Markup(" ").join(Markup("<span>{}</span>").format(word) for word in parts[at].split(" "))
        parts[at] = Markup("<code>{}</code>").format(words)
    return Markup().join(parts)


def wrap(text: str, prefix: str = "") -> str:
    """Wrap a sentence with a hanging indent."""
    wrapped = textwrap.fill(
        unbroken(text),
        WIDTH,
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return wrapped.replace(_NO_BREAK, " ")


def wrap_each(sentences: Sequence[str], prefix: str) -> str:
    """Begin each sentence on a new line, with the prefix before the first."""
    return "\n".join(wrap(text, " " * len(prefix) if at else prefix) for at, text in enumerate(sentences))
