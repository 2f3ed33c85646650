"""A log gets occasional whole lines, and only a terminal gets a bar."""

import io
import re
import sys
from unittest.mock import Mock

from semraft.system.progress_bar import LINE_EVERY_S, ProgressBar, print_result


def test_a_log_gets_the_first_the_due_and_the_last_state(capsys, monkeypatch):
    clock = Mock(return_value=0.0)
    monkeypatch.setattr("tqdm.std.time", clock)
    with ProgressBar(total=10, unit="step") as outer:
        for step in range(1, 11):
            clock.return_value = step * LINE_EVERY_S / 4
            outer.update()
            print_result(f"result {step}")
        list(ProgressBar(range(3), "inner"))
    printed = capsys.readouterr()
    assert re.findall(r"(?m)^\d+% (\d+)/10 ", printed.err) == ["0", "4", "8", "10"]
    assert re.findall(r"(?m)^inner: +\d+% (\d)/3 ", printed.err) == ["0", "3"]
    assert all(line and line.isprintable() for line in printed.err.removesuffix("\n").split("\n"))
    assert printed.out == "".join(f"result {step}\n" for step in range(1, 11))


def test_a_terminal_gets_a_bar(monkeypatch):
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    monkeypatch.setattr(sys, "stderr", terminal)
    list(ProgressBar(range(3)))
    assert re.fullmatch(r"(\r[^\n]+\|[^\n]+)+\n", terminal.getvalue())


def test_a_closed_pipe_does_not_stop_the_work(monkeypatch):
    pipe = Mock(write=Mock(side_effect=BrokenPipeError), flush=Mock(side_effect=BrokenPipeError))
    pipe.isatty.return_value = False
    monkeypatch.setattr(sys, "stderr", pipe)
    monkeypatch.setattr(sys, "stdout", pipe)
    print_result("step 0")
    assert list(ProgressBar(range(3))) == [0, 1, 2]
