"""Bytecode files of semraft, for the commands that start many processes."""

import compileall
import os
import sys
from pathlib import Path

PACKAGE = Path(__file__).parents[1]


def cache_bytecode() -> None:
    """Compile semraft's changed source files now, if Python does not keep their bytecode by itself.

    Many containers set PYTHONDONTWRITEBYTECODE, and an editable installation comes without bytecode. Each
    process would then compile the same files for seconds. The bytecode goes into the folders that hold
    Numba's kernels too, and none is written for a user's files.
    """
    if sys.dont_write_bytecode and os.access(PACKAGE, os.W_OK):
        compileall.compile_dir(PACKAGE, quiet=2)
