"""A command prints any text, whatever the encoding of its streams, and does not depend on their readers."""

import errno
import io
import sys
from unittest.mock import Mock

import pytest

from semraft.cli import main

NAME = "żółw"


@pytest.mark.parametrize(
    ("is_terminal", "variable", "expected"),
    [
        (False, "", NAME.encode()),
        (True, "", b"\\u017c\xf3\\u0142w"),
        (False, "cp1252", b"\\u017c\xf3\\u0142w"),
    ],
)
def test_a_name_outside_the_code_page_is_printed(monkeypatch, is_terminal, variable, expected):
    stream = io.TextIOWrapper(io.BytesIO(), "cp1252")
    stream.isatty = lambda: is_terminal
    monkeypatch.setattr(main.os, "environ", {"PYTHONIOENCODING": variable})
    monkeypatch.setattr(main.signal, "signal", Mock())
    monkeypatch.setitem(main.COMMANDS, "speak", lambda: print(NAME, end=""))
    monkeypatch.setattr(sys, "argv", ["semraft", "speak"])
    monkeypatch.setattr(sys, "stdout", stream)
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    with pytest.raises(SystemExit, match="0"):
        main.main()
    assert stream.buffer.getvalue() == expected


@pytest.mark.parametrize("failing", ["write", "flush"])
@pytest.mark.parametrize(
    ("command", "number", "code"),
    [
        ("predict", errno.EPIPE, 0),
        ("study run", errno.EIO, 0),
        ("adapt", errno.EINVAL, 0),  # This is a closed pipe on Windows.
        ("evaluate", errno.EPIPE, 1),
        ("predict", errno.ENOSPC, 1),
    ],
)
def test_a_command_finishes_without_its_output(command, number, code, failing, monkeypatch):
    finished = []

    def run(arguments):
        print("first", flush=True)
        print("second", file=sys.stderr, flush=True)
        finished.append(True)
        return 0

    lost = Mock(**{failing: Mock(side_effect=OSError(number, "lost"))}, fileno=Mock(side_effect=OSError))
    monkeypatch.setattr(main.os, "environ", {})
    monkeypatch.setattr(main.signal, "signal", Mock())
    monkeypatch.setattr(main, "run", run)
    monkeypatch.setattr(sys, "argv", ["semraft", *command.split()])
    monkeypatch.setattr(sys, "stdout", lost)
    monkeypatch.setattr(sys, "stderr", lost)
    with pytest.raises(SystemExit, match=str(code)):
        main.main()
    assert finished
