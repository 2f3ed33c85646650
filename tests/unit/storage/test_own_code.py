"""An edit of semraft's source is told apart from the published code."""

import json
import subprocess
import sys
from zipfile import ZipFile

import pytest

from semraft import SemraftWarning
from semraft.storage import code_digests, own_code
from semraft.storage.own_code import RELEASED_CODE, files_of, find_edits, migrate_edits, read_sources
from tests.released_code import describe_source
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


def test_an_edit_after_the_import_equals_neither_version(monkeypatch):
    imported = own_code.IMPORTED_SOURCES
    edit_source(monkeypatch)
    saved = find_edits()
    monkeypatch.setattr(own_code, "IMPORTED_SOURCES", imported)
    with pytest.warns(SemraftWarning, match=f"{UPDATE}.*restart Python"):
        assert find_edits() not in ({}, saved)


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
