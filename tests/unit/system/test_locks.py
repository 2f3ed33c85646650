"""Only a lock that is held counts as one, and locked files are written through their own handle."""

import errno
import subprocess
import sys
from unittest.mock import Mock

import pytest

from semraft.inference.jobs.resume import JobKey, Workspace
from semraft.runs.lock import lock_run
from semraft.storage import atomic
from semraft.storage.output_folder import RECORD, OutputFolder
from semraft.studies.job import Job, is_running
from semraft.system import IS_WINDOWS, locks
from semraft.system.notices import SemraftWarning


def refuse_locks(monkeypatch, code):
    def refuse(*_, **__):
        raise OSError(code, "refused")

    monkeypatch.setattr("filelock.lock_descriptor", refuse)
    if not IS_WINDOWS:
        monkeypatch.setattr("fcntl.lockf", refuse)
        monkeypatch.setattr("fcntl.flock", refuse)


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


@pytest.mark.skipif(IS_WINDOWS, reason="needs flock, which also works on a file that is open for reading")
def test_the_lock_of_a_read_only_study_is_seen(tmp_path, monkeypatch):
    job = Job(study=tmp_path, variant="base", seed=0, steps=6)
    job.lock.parent.mkdir()
    monkeypatch.setattr("os.access", lambda *_: False)  # Permissions would not stop root.
    monkeypatch.setattr("semraft.studies.job.take_inheritable", Mock(side_effect=PermissionError))
    with locks.take_inheritable(job.lock):
        assert is_running(job)
    assert not is_running(job)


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


def test_a_job_is_refused_while_its_workspace_is_open(tmp_path):
    key = JobKey("a", "b", "c")
    with Workspace(tmp_path, key) as workspace, pytest.raises(ValueError, match="already writing"):
        Workspace(tmp_path, key)
    assert locks.is_held(workspace.path / "lock") is False


@pytest.mark.skipif(IS_WINDOWS, reason="release 0.7.0 had only POSIX locks")
def test_the_locks_of_release_0_7_count(tmp_path):
    job = Job(study=tmp_path, variant="base", seed=0, steps=1)
    job.lock.parent.mkdir()
    holder = (
        "import fcntl, sys; run, job = open('training.lock', 'a+'), open(sys.argv[1], 'a'); "
        "fcntl.lockf(run, fcntl.LOCK_EX); fcntl.flock(job, fcntl.LOCK_EX); "
        "print('process 7 on old', file=run, flush=True); print(flush=True); sys.stdin.read()"
    )
    command = [sys.executable, "-c", holder, job.lock]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert is_running(job)
        with pytest.raises(ValueError, match="by process 7 on old"):
            lock_run(tmp_path)
    assert not is_running(job)


@pytest.mark.skipif(IS_WINDOWS, reason="needs the POSIX function flock")
@pytest.mark.parametrize("code", [errno.EACCES, errno.EAGAIN])
def test_a_write_does_not_wait_for_a_lock_that_is_always_refused(code, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "fcntl.flock", Mock(side_effect=[OSError(code, "refused"), AssertionError("it waits")])
    )
    atomic.write_bytes(tmp_path / "a", b"new")
    assert (tmp_path / "a").read_bytes() == b"new"


def test_a_second_call_in_one_process_neither_gets_nor_releases_the_lock_of_a_run(tmp_path):
    code = "from pathlib import Path; from semraft.runs.lock import lock_run; lock_run(Path())"
    with lock_run(tmp_path):
        with pytest.raises(ValueError, match="being trained"):
            lock_run(tmp_path / ".." / tmp_path.name)
        other = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True)
        assert b"being trained by process" in other.stderr
    lock_run(tmp_path).close()
