"""Bytecode files for the commands that start many processes.

Many containers set PYTHONDONTWRITEBYTECODE, and uv installs packages without bytecode. Each process would
then compile the same files for seconds. Only a tenth of the installed files are ever imported.
"""

import compileall
import os
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PACKAGE = Path(__file__).parents[2]
INSTALLED = Path(sysconfig.get_path("purelib"))
SWITCH = "PYTHONDONTWRITEBYTECODE"


def cache_bytecode() -> None:
    """Compile semraft and the installed modules in use, if Python does not keep their bytecode by itself.

    No bytecode is written for a user's files.
    """
    if not sys.dont_write_bytecode:
        return
    if os.access(PACKAGE, os.W_OK):
        compileall.compile_dir(PACKAGE, quiet=2)
    if os.access(INSTALLED, os.W_OK):
        for module in list(sys.modules.values()):
            file = getattr(module, "__dict__", {}).get(
                "__file__"
            )  # A lazy module acts on unknown attributes.
            if isinstance(file, str) and Path(file).is_relative_to(INSTALLED):
                compileall.compile_file(file, quiet=2)


@contextmanager
def keeping_bytecode() -> Iterator[None]:
    """Let this process and its children keep the bytecode of all imports, so nothing is compiled twice."""
    was_disabled = sys.dont_write_bytecode
    setting = os.environ.pop(SWITCH, None)
    sys.dont_write_bytecode = False
    try:
        yield
    finally:
        sys.dont_write_bytecode = was_disabled
        if setting is not None:
            os.environ[SWITCH] = setting
