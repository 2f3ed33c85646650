"""The standard output and the standard error of a command."""

import io
import os
import sys


def accept_any_text() -> None:
    """Write redirected output as UTF-8, and escape the characters that a terminal's encoding lacks.

    Windows would use its code page for a file or a pipe, and a class name outside it would end the command.
    An encoding in PYTHONIOENCODING is kept.
    """
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            is_chosen = stream.isatty() or os.environ.get("PYTHONIOENCODING")
            encoding = stream.encoding if is_chosen else "utf-8"
            # This handler restores the bytes of file names, and UTF-8 has all other characters.
            restores_names = stream.errors == "surrogateescape" and encoding == "utf-8"
            stream.reconfigure(
                encoding=encoding, errors="surrogateescape" if restores_names else "backslashreplace"
            )
