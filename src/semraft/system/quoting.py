"""Quoting of the commands that semraft prints for users to paste, and splitting of those that they give."""

import os
import re
import shlex
from contextlib import suppress
from functools import cache
from typing import Literal

from semraft import system

Shell = Literal["posix", "cmd", "powershell"]
SHELLS: dict[str, Shell] = {
    "cmd.exe": "cmd",
    "powershell.exe": "powershell",
    "pwsh.exe": "powershell",
    "bash.exe": "posix",
    "zsh.exe": "posix",
}
"""The shells of Windows, by the name of their program."""
PLAIN_ON_WINDOWS = re.compile(r"[\w+=:./\\-]+")
"""A word in which neither cmd.exe nor PowerShell finds a special character."""


def shell_command(*words: str | int | float | os.PathLike[str]) -> str:
    """Join words into a command line that the user's shell splits into the same words.

    `my runs` becomes `'my runs'` for a POSIX shell, and `"my runs"` for cmd.exe and PowerShell.
    """
    quote = {"posix": _quote_posix, "cmd": _quote_cmd, "powershell": _quote_powershell}[user_shell()]
    return " ".join(quote(os.fspath(word) if isinstance(word, os.PathLike) else str(word)) for word in words)


def split_command(line: str) -> list[str]:
    """Split a command line at the spaces outside of quotes. On Windows, a backslash is no escape character.

    Raises:
        ValueError: A quotation is not closed.
    """
    lexer = shlex.shlex(line, posix=True)
    lexer.whitespace_split = True
    lexer.commenters = ""
    if system.IS_WINDOWS:
        lexer.escape = ""
    return list(lexer)


@cache
def user_shell() -> Shell:
    """Return the kind of shell that the user has. On Windows, it is the nearest one among the parents."""
    if not system.IS_WINDOWS:
        return "posix"
    import psutil  # Most commands never need it.

    with suppress(psutil.Error, OSError):
        for parent in psutil.Process().parents():
            if shell := SHELLS.get(parent.name().lower()):
                return shell
    return "cmd"


def _quote_posix(word: str) -> str:
    quoted = shlex.quote(word)
    # shlex leaves a leading `=` unquoted, but zsh expands `=name` to the path of a program.
    return f"'{quoted}'" if quoted.startswith("=") else quoted


def _quote_cmd(word: str) -> str:
    if PLAIN_ON_WINDOWS.fullmatch(word):
        return word
    # cmd.exe expands %NAME% inside of quotes too, and a caret escapes only outside of them.
    return "^%".join(_in_double_quotes(part) if part else "" for part in word.split("%")) or '""'


def _in_double_quotes(text: str) -> str:
    """Quote text for the C runtime of Windows, in which backslashes escape only in front of a quote."""
    doubled = re.sub(r'(\\+)(?="|\Z)', r"\1\1", text)
    return '"' + doubled.replace('"', '""') + '"'


def _quote_powershell(word: str) -> str:
    if PLAIN_ON_WINDOWS.fullmatch(word):
        return word
    if not re.search('[$`"“”„]', word):
        return f'"{word}"'  # cmd.exe understands this too.
    # PowerShell also ends a string at a typographic quote.
    return "'" + re.sub("(['‘’‚‛])", r"\1\1", word) + "'"
