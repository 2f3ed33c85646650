"""An edit of semraft's networks and losses is told apart from the published code."""

import json

import pytest

from semraft import SemraftWarning
from semraft.storage import own_code
from semraft.storage.own_code import OF_NETWORKS, RELEASED_CODE, describe_source, find_edits, read_sources

UPDATE = "models/update.py"


def edit_source(patch, file=UPDATE, line="EDITED = True"):
    """Let semraft see a further line in one of its files, as if it had been there at the start."""
    sources = own_code.IMPORTED_SOURCES
    sources = sources | {file: sources.get(file, b"") + f"{line}\n".encode()}
    patch.setattr(own_code, "IMPORTED_SOURCES", sources)
    patch.setattr(own_code, "read_sources", lambda: sources)


def test_the_published_code_is_described():
    released = json.loads(RELEASED_CODE.read_text("utf-8"))
    files = {*find_edits(), *(released.keys() ^ read_sources().keys())}
    assert not files, "if these changes are meant for semraft itself, run `python -m tests.released_code`"


def test_a_statement_is_an_edit_and_a_comment_is_not(monkeypatch):
    edit_source(monkeypatch, line="# A remark.")
    edit_source(monkeypatch, "losses/draft.py")
    assert find_edits() == {}
    edit_source(monkeypatch, "losses/smoothness.py")
    assert find_edits().keys() == {"losses/smoothness.py", "losses/draft.py"}
    assert find_edits(OF_NETWORKS) == {}


def test_an_upgrade_is_not_an_edit(monkeypatch):
    edit_source(monkeypatch)
    assert find_edits().keys() == {UPDATE}
    upgraded = own_code._read_released() | {UPDATE: describe_source(own_code.IMPORTED_SOURCES[UPDATE])}
    monkeypatch.setattr(own_code, "_read_released", lambda: upgraded)
    assert find_edits() == {}


def test_an_edit_after_the_import_is_reported_and_not_recorded(monkeypatch):
    imported = own_code.IMPORTED_SOURCES
    edit_source(monkeypatch)
    monkeypatch.setattr(own_code, "IMPORTED_SOURCES", imported)
    with pytest.warns(SemraftWarning, match=f"{UPDATE}.*restart Python"):
        assert find_edits() == {}
