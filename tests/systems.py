"""What the tests need to run on every system. This module does not import torch."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from semraft.system import IS_LINUX, IS_WINDOWS
from tests.patience import PATIENCE_S

KILLED = 1 if IS_WINDOWS else -signal.SIGKILL
"""The exit code of a process after `Popen.kill`."""

needs_signals = pytest.mark.skipif(IS_WINDOWS, reason="sends a POSIX signal to another process")
needs_symlinks = pytest.mark.skipif(
    IS_WINDOWS, reason="needs POSIX symbolic links, which Wine lacks and Windows reserves for administrators"
)
needs_shell = pytest.mark.skipif(IS_WINDOWS, reason="runs a script for a POSIX shell")
PAUSE = Path(__file__).with_name("pause")
"""The folder for PYTHONPATH that makes a run wait after the steps in PAUSE_AT."""
POLITE_SIGNALS = [
    getattr(signal, name)
    for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGXCPU", "SIGBREAK")
    if hasattr(signal, name)
]
polite_signals = pytest.mark.parametrize("number", POLITE_SIGNALS, ids=lambda number: number.name)


@contextmanager
def handling(number: int, handler: Any) -> Iterator[None]:
    """Set a signal's handler in a `with` block. The tests may run under `nohup`, or in the background."""
    before = signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, before)


def native(text: str) -> str:
    """Write the paths in a text with this system's separator, as messages do."""
    return text.replace("/", os.sep)


def needs_linux(feature: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(not IS_LINUX, reason=f"{feature} needs Linux")


def kill_this_process() -> None:
    """End this process as `Popen.kill` does."""
    os.kill(os.getpid(), abs(KILLED))


@contextmanager
def limit_files(size: int) -> Iterator[None]:
    """Limit files to a number of bytes, so that a write fails midway as it does on a full disk.

    As a fixture, the limit would also hit pytest's own output when that goes to a file.
    """
    resource = pytest.importorskip("resource", reason="needs the POSIX limit on the size of files")
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    handler = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
        signal.signal(signal.SIGXFSZ, handler)


def run_python(code: str) -> str:
    return subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True, timeout=PATIENCE_S
    ).stdout
