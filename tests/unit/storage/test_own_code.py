"""An edit of semraft's networks and losses is told apart from the published code."""

import importlib
import json
import subprocess
import sys
from zipfile import ZipFile

import pytest

from semraft import SemraftWarning
from semraft.storage import code_digests, own_code
from semraft.storage.own_code import (
    RELEASED_CODE,
    describe_source,
    files_of,
    find_edits,
    migrate_edits,
    read_sources,
)
from tests.unit.storage.edited_source import UPDATE, edit_source


def test_the_published_code_is_described():
    released = json.loads(RELEASED_CODE.read_text("utf-8"))
    files = {*find_edits(), *(released.keys() ^ read_sources().keys())}
    assert not files, "if these changes are meant for semraft itself, run `python -m tests.released_code`"


def test_a_statement_is_an_edit_and_a_comment_is_not(monkeypatch):
    edit_source(monkeypatch, line="# A remark.")
    assert find_edits() == {}
    edit_source(monkeypatch, line="F.relu(self.candidate", replacing="torch.tanh(self.candidate")
    assert list(find_edits()) == [f"{UPDATE}:ConvGRU.forward"]


def test_the_digest_of_a_whole_file_that_release_0_21_recorded_equals_the_same_edit(monkeypatch):
    edit_source(monkeypatch)
    recorded = {UPDATE: code_digests.code_digest(own_code.IMPORTED_SOURCES[UPDATE])}
    assert migrate_edits(recorded) == find_edits() != {}
    edit_source(monkeypatch, line="assert 2")
    assert migrate_edits(recorded) == recorded


def test_an_upgrade_is_not_an_edit(monkeypatch):
    edit_source(monkeypatch)
    recorded = find_edits()
    assert files_of(recorded) == [UPDATE]
    upgraded = own_code.read_released() | {UPDATE: describe_source(own_code.IMPORTED_SOURCES[UPDATE])}
    monkeypatch.setattr(own_code, "read_released", lambda: upgraded)
    assert find_edits() == migrate_edits(recorded) == {}


def test_an_edit_after_the_import_is_reported_and_not_recorded(monkeypatch):
    imported = own_code.IMPORTED_SOURCES
    edit_source(monkeypatch)
    monkeypatch.setattr(own_code, "IMPORTED_SOURCES", imported)
    with pytest.warns(SemraftWarning, match=f"{UPDATE}.*restart Python"):
        assert find_edits() == {}


@pytest.fixture
def loss_file(tmp_path, monkeypatch, own_imports):
    """A published file that is not imported yet, and whose VALUE is 1."""
    file = tmp_path / "losses/mine.py"
    file.parent.mkdir()
    file.write_bytes(b"VALUE = 1")
    losses = importlib.import_module("semraft.losses")
    monkeypatch.setattr(losses, "__path__", [str(file.parent)])
    monkeypatch.setattr(losses, "mine", None, raising=False)
    monkeypatch.setattr(own_code, "PACKAGE", tmp_path)
    monkeypatch.setattr(own_code, "IMPORTED_SOURCES", read_sources())
    monkeypatch.setattr(own_code, "read_released", lambda: {"losses/mine.py": describe_source(b"VALUE = 1")})
    return file


def edit_to(value):
    return {"losses/mine.py:VALUE": code_digests.definition_digests(f"VALUE = {value}".encode())["VALUE"]}


def test_the_record_follows_a_late_import_and_a_reload(loss_file):
    loss_file.write_bytes(b"VALUE = 20")
    assert find_edits() == edit_to(20)
    module = importlib.import_module("semraft.losses.mine")
    loss_file.write_bytes(b"VALUE = 300")
    with pytest.warns(SemraftWarning, match="restart Python"):
        assert find_edits() == edit_to(module.VALUE) == edit_to(20)
    importlib.reload(module)
    assert find_edits() == edit_to(module.VALUE) == edit_to(300)


def test_an_edit_that_autoreload_may_have_applied_equals_neither_version(loss_file, monkeypatch):
    monkeypatch.setitem(sys.modules, "IPython.extensions.autoreload", None)
    importlib.import_module("semraft.losses.mine")
    assert find_edits() == {}
    loss_file.write_bytes(b"VALUE = 20")
    with pytest.warns(SemraftWarning, match="autoreload"):
        assert find_edits() not in ({}, edit_to(20))


def test_a_package_in_a_zip_file_has_no_edits(tmp_path):
    package = own_code.PACKAGE
    with ZipFile(tmp_path / "packed.zip", "w") as archive:
        for pattern in ("*.py", "storage/*.*", "system/*.py"):
            for file in package.glob(pattern):
                archive.write(file, file.relative_to(package.parent))
    lines = (
        "import sys",
        "sys.path.insert(0, 'packed.zip')",
        "from semraft.storage import own_code",
        "assert 'packed.zip' in own_code.__file__",
        "assert own_code.find_edits() == {}",
    )
    subprocess.run([sys.executable, "-c", "\n".join(lines)], cwd=tmp_path, check=True)
