"""A command prints any text, whatever the encoding that its streams start with."""

import errno
import io
import sys
from unittest.mock import Mock

import pytest

from semraft.cli import main
from semraft.cli.streams import is_output_closed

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
def test_an_invalid_argument_means_a_closed_pipe_only_if_the_output_fails(monkeypatch, failing):
    invalid = OSError(errno.EINVAL, "Invalid argument")
    assert is_output_closed(BrokenPipeError())
    assert not is_output_closed(invalid)
    monkeypatch.setattr(sys, "stdout", Mock(**{failing: Mock(side_effect=invalid)}))
    assert is_output_closed(invalid)
    assert not is_output_closed(OSError(errno.ENOSPC, "No space left on device"))
