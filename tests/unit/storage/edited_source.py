"""Simulate a user's edit of semraft's source code."""

from semraft.storage import own_code

UPDATE = "models/update.py"


def edit_source(patch, file=UPDATE, line="assert True", replacing=""):
    """Let semraft see a further or another line in one of its files, as if it had been there at the start."""
    sources = own_code.IMPORTED_SOURCES
    text = sources.get(file, b"").decode()
    assert replacing in text
    sources = sources | {
        file: (text.replace(replacing, line, 1) if replacing else f"{text}{line}\n").encode()
    }
    patch.setattr(own_code, "IMPORTED_SOURCES", sources)
    patch.setattr(
        own_code, "read_sources", lambda pattern=None: {pattern: sources[pattern]} if pattern else sources
    )
