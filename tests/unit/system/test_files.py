"""A viewer that has a file open ends nothing. `viewer` applies the rules of Windows on every system."""

import os
from pathlib import Path

import pytest

from semraft import system
from semraft.storage import atomic
from semraft.system import files
from semraft.system.notices import SemraftWarning

LONG = 3 * files.QUIET_ATTEMPTS


class Viewer:
    """A program that keeps one file from being renamed or removed for a number of pauses."""

    def __init__(self):
        self.path = None
        self.pauses = 0

    def hold(self, path, pauses):
        self.path = path
        self.pauses = pauses

    def has_open(self, path):
        return self.pauses > 0 and Path(path) == self.path

    def pause(self, _):
        self.pauses -= 1

    def guard(self, function):
        def guarded(*arguments, **options):
            for path in arguments:
                if isinstance(path, str | Path) and self.has_open(path):
                    raise PermissionError(13, "used by another process", str(path))
            return function(*arguments, **options)

        return guarded


@pytest.fixture
def viewer(monkeypatch):
    viewer = Viewer()
    monkeypatch.setattr(files, "sleep", viewer.pause)
    monkeypatch.setattr(files, "is_open_elsewhere", viewer.has_open)
    for name in ("replace", "rename", "unlink"):
        monkeypatch.setattr(os, name, viewer.guard(getattr(os, name)))
    return viewer


@pytest.fixture
def held(tmp_path):
    (tmp_path / "source").write_bytes(b"new")
    (tmp_path / "held").write_bytes(b"old")
    return tmp_path / "held"


REPLACEMENTS = {
    "write": lambda path: atomic.write_bytes(path, b"new"),
    "link": lambda path: files.link_file(path.with_name("source"), path),
    "move": lambda path: files.move_file(path.with_name("source"), path),
}


@pytest.mark.parametrize("name", REPLACEMENTS)
def test_a_short_look_is_waited_for_in_silence(name, held, viewer):
    viewer.hold(held, 3)
    REPLACEMENTS[name](held)
    assert held.read_bytes() == b"new"


@pytest.mark.parametrize("name", REPLACEMENTS)
def test_a_file_that_stays_open_is_named_once_and_waited_for(name, held, viewer):
    viewer.hold(held, LONG)
    with pytest.warns(SemraftWarning, match="held is open in another program") as said:
        REPLACEMENTS[name](held)
    assert (held.read_bytes(), len(said), viewer.pauses) == (b"new", 1, 0)
    assert not list(held.parent.glob(".*"))


def test_text_is_written_into_a_file_that_stays_open(held, viewer):
    viewer.hold(held, LONG)
    atomic.write_text(held, "new")
    assert held.read_bytes() == b"new"
    assert viewer.has_open(held)
    assert not list(held.parent.glob(".*"))


def test_appending_and_removing_wait_too(held, viewer, monkeypatch):
    monkeypatch.setattr(atomic, "open", viewer.guard(open), raising=False)
    viewer.hold(held, 3)
    atomic.append_line(held, {"a": 1})
    assert held.read_bytes() == b'old{"a": 1}\n'
    viewer.hold(held, 3)
    files.remove_file(held)
    assert not held.exists()


def test_a_lack_of_permission_is_an_error(held, viewer, monkeypatch):
    viewer.hold(held, LONG)
    monkeypatch.setattr(files, "is_open_elsewhere", lambda _: False)
    with pytest.raises(PermissionError, match="held can't be written"):
        atomic.write_bytes(held, b"new")
    assert held.read_bytes() == b"old"
    assert not list(held.parent.glob(".*"))


def test_a_file_moves_to_another_disk(held, monkeypatch):
    def refuse(*_):
        raise OSError(18, "Invalid cross-device link")

    monkeypatch.setattr(os, "replace", refuse)
    monkeypatch.setattr(os, "rename", refuse)
    files.move_file(held.with_name("source"), held)
    assert {path.name: path.read_bytes() for path in held.parent.iterdir()} == {"held": b"new"}


def test_the_rules_of_this_system(held, monkeypatch):
    with open(held, "rb") as reader:
        monkeypatch.setattr(files, "sleep", lambda _: None)
        assert files.stays_open(held) == system.IS_WINDOWS
        atomic.write_text(held, "text")
        assert held.read_bytes() == b"text"
        monkeypatch.setattr(files, "sleep", lambda _: reader.close())
        atomic.write_bytes(held, b"new")
    assert held.read_bytes() == b"new"
    assert not files.is_open_elsewhere(held)


@pytest.mark.parametrize("share_mode", [3, 7])
def test_a_reader_on_windows_is_waited_for_even_if_it_permits_deletion(share_mode, held, monkeypatch):
    api = pytest.importorskip("_winapi", reason="needs the share modes of Windows")
    handle = api.CreateFile(str(held), api.GENERIC_READ, share_mode, 0, api.OPEN_EXISTING, 0, 0)
    monkeypatch.setattr(files, "sleep", lambda _: None)
    monkeypatch.setattr(files, "warn", lambda _: api.CloseHandle(handle))
    atomic.write_text(held, "text")
    assert held.read_bytes() == b"text"
    assert files.stays_open(held)
    atomic.write_bytes(held, b"new")
    assert held.read_bytes() == b"new"


def test_a_folder_is_renamed_when_the_file_in_it_is_closed(tmp_path, viewer, monkeypatch):
    def replace(source, target):
        if viewer.pauses:
            raise PermissionError(13, "access denied", str(source))
        os.rename(source, target)

    inner = tmp_path / "old" / "deep" / "held"
    inner.parent.mkdir(parents=True)
    inner.touch()
    viewer.hold(inner, LONG)
    monkeypatch.setattr(os, "replace", replace)
    with pytest.warns(SemraftWarning, match="held is open"):
        files.replace_file(tmp_path / "old", tmp_path / "new")
    assert (tmp_path / "new" / "deep" / "held").exists()
