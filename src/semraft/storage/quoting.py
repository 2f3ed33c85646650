"""Quoting of the shell commands that semraft prints for users to paste."""

import os
import shlex


def shell_command(*words: str | int | float | os.PathLike[str]) -> str:
    """Join words into a command line that a POSIX shell splits into the same words.

    Examples:
        >>> print(shell_command("semraft", "train", "--resume", "my runs/a; b", "--extend", 500))
        semraft train --resume 'my runs/a; b' --extend 500
    """
    return " ".join(_quote(os.fspath(word) if isinstance(word, os.PathLike) else str(word)) for word in words)


def _quote(word: str) -> str:
    quoted = shlex.quote(word)
    # shlex leaves a leading `=` unquoted, but zsh expands `=name` to the path of a program.
    return f"'{quoted}'" if quoted.startswith("=") else quoted
