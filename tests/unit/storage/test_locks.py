"""Only a lock that is held counts as one, and locked files are written through their own handle."""

import errno

import pytest

from semraft.notices import SemraftWarning
from semraft.runs.lock import lock_run
from semraft.sequence.jobs.resume import JobKey, Workspace
from semraft.storage import atomic, locks
from semraft.storage.output_folder import RECORD, OutputFolder

fcntl = pytest.importorskip("fcntl")


def refuse_locks(monkeypatch, code):
    def refuse(*_):
        raise OSError(code, "refused")

    monkeypatch.setattr(fcntl, "flock", refuse)
    monkeypatch.setattr(fcntl, "lockf", refuse)


@pytest.mark.parametrize("code", [524, errno.EINVAL, errno.ENOLCK])
def test_a_file_system_without_locks_is_no_second_writer(code, tmp_path, monkeypatch):
    refuse_locks(monkeypatch, code)
    with Workspace(tmp_path, JobKey("a", "b", "c")) as workspace:
        assert locks.is_held(workspace.path / "lock") is None
    with pytest.warns(SemraftWarning, match="no locks"):
        lock_run(tmp_path).close()


@pytest.mark.parametrize("code", [errno.EACCES, errno.EAGAIN])
def test_a_held_lock_is_a_second_writer(code, tmp_path, monkeypatch):
    refuse_locks(monkeypatch, code)
    with pytest.raises(ValueError, match="already writing"):
        Workspace(tmp_path, JobKey("a", "b", "c"))
    with pytest.raises(ValueError, match="being trained"):
        lock_run(tmp_path)


def test_a_library_writes_a_file_that_is_not_locked(tmp_path):
    with atomic.atomic_path(tmp_path / "video.mp4") as path:
        path.write_bytes(b"frames")
        assert locks.is_held(path) is False
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"video.mp4": b"frames"}


def test_the_record_is_locked_while_a_line_is_added(tmp_path, monkeypatch):
    held, ready = [], atomic.json_ready
    monkeypatch.setattr(
        atomic, "json_ready", lambda value: held.append(locks.is_held(tmp_path / RECORD)) or ready(value)
    )
    OutputFolder(tmp_path).claim("a.flo")
    assert set(held) == {True}
    assert locks.is_held(tmp_path / RECORD) is False
