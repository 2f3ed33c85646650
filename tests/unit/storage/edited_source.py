"""Simulate a user's edit of semraft's source code."""

import importlib

from semraft.storage import own_code
from semraft.storage.own_code import read_sources

UPDATE = "models/update.py"


def edit_source(patch, file=UPDATE, line="assert True", replacing=""):
    """Let semraft see a further or another line in one of its files, as if it had been there at the start."""
    if file in read_sources():
        importlib.import_module(f"semraft.{file.removesuffix('.py').replace('/', '.')}")
    sources = own_code.IMPORTED_SOURCES
    text = sources.get(file, b"").decode()
    assert replacing in text
    sources = sources | {
        file: (text.replace(replacing, line, 1) if replacing else f"{text}{line}\n").encode()
    }
    patch.setattr(own_code, "IMPORTED_SOURCES", sources)
    patch.setattr(own_code, "read_sources", lambda: sources)
