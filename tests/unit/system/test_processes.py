"""A group of processes ends as a whole, and holds its lock until then."""

import os
import sys
import time

import psutil
import pytest

from semraft.system.locks import take_inheritable
from semraft.system.processes import ProcessGroup
from tests.systems import needs_shell

PATIENCE_S = 120
LEADER = (
    "import sys; from semraft.system.processes import lead_group; "
    "sys.exit(lead_group(sys.argv[3:], int(sys.argv[1]), float(sys.argv[2]), lambda: False))"
)
STUBBORN = """
import os, signal, subprocess, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
print(os.getpid(), child.pid, flush=True)
time.sleep(600)
"""


def wait_for(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def has_ended(process):
    try:
        return not process.is_running() or (psutil.POSIX and process.status() == psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return True


@pytest.mark.parametrize(
    ("leader_s", "starter_s"), [(0.1, PATIENCE_S), (600, 0.1)], ids=["leader", "starter"]
)
def test_a_group_that_ignores_the_request_is_killed_with_its_descendants(leader_s, starter_s, tmp_path):
    command = [sys.executable, "-c", LEADER, str(os.getpid()), str(leader_s), sys.executable, "-c", STUBBORN]
    with take_inheritable(tmp_path / "lock") as lock, open(tmp_path / "log", "ab") as log:
        group = ProcessGroup(command, directory=tmp_path, environment=os.environ, log=log, lock=lock)
    wait_for(lambda: (tmp_path / "log").read_bytes().endswith(b"\n"))
    members = [psutil.Process(int(pid)) for pid in (tmp_path / "log").read_bytes().split()]
    assert take_inheritable(tmp_path / "lock") is None
    assert group.end(starter_s) != 0
    wait_for(lambda: all(map(has_ended, members)))
    take_inheritable(tmp_path / "lock").close()


SAVING = """
import pathlib, signal, sys, time
def save(*_):
    time.sleep(0.3)
    sys.exit(pathlib.Path("saved").touch())
signal.signal(signal.SIGTERM, save)
pathlib.Path("ready").touch()
time.sleep(120)
"""


@needs_shell
@pytest.mark.parametrize(
    ("script", "kills_leader"),
    [
        ('"$@"; exit', False),
        ('"$@"; exit', True),
        ('"$@" | cat', False),
        ('set -m; "$@" & wait', False),
        pytest.param('trap : TERM; "$@"', False, marks=pytest.mark.slow),
    ],
)
@pytest.mark.extended
def test_a_command_behind_a_wrapper_has_saved_and_ended_when_its_group_has(script, kills_leader, tmp_path):
    wrapped = ["bash", "-c", script, "wrapper", sys.executable, "-c", SAVING]
    command = [sys.executable, "-c", LEADER, str(os.getpid()), "60", *wrapped]
    with take_inheritable(tmp_path / "lock") as lock, open(tmp_path / "log", "ab") as log:
        group = ProcessGroup(command, directory=tmp_path, environment=os.environ, log=log, lock=lock)
    wait_for((tmp_path / "ready").exists)
    if kills_leader:
        group._leader.kill()
    group.end(PATIENCE_S)
    assert (tmp_path / "saved").exists()
    take_inheritable(tmp_path / "lock").close()
