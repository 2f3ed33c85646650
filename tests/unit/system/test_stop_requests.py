"""Every polite signal is a request to stop, unless the caller ignores or handles it."""

import faulthandler
import signal
import threading
from unittest.mock import Mock

import pytest

from semraft.system import stop_requests
from semraft.system.stop_requests import catching_stop_signals, interruptible_wait
from tests.patience import PATIENCE_S
from tests.systems import handling, needs_signals, polite_signals


@polite_signals
def test_a_signal_is_a_request(number):
    with handling(number, signal.SIG_DFL):
        with catching_stop_signals(is_impatient=False) as request:
            assert not request.has_arrived()
            signal.raise_signal(number)
            assert request.has_arrived()
        assert signal.getsignal(number) == signal.SIG_DFL


@polite_signals
def test_a_signal_of_the_caller_is_no_request(number):
    handler = Mock()
    for choice in (signal.SIG_IGN, handler):
        with handling(number, choice), catching_stop_signals(is_impatient=False) as request:
            signal.raise_signal(number)
            assert not request.has_arrived()
    handler.assert_called_once()


@needs_signals
@pytest.mark.parametrize("name", ["SIGUSR1", "SIGTERM"])
def test_a_handler_of_c_code_stays_in_place(name, tmp_path):
    number = getattr(signal, name)
    with handling(number, signal.SIG_DFL), open(tmp_path / "stacks.txt", "wb") as stacks:
        faulthandler.register(number, stacks, all_threads=False)
        try:
            with catching_stop_signals(is_impatient=False) as request:
                signal.raise_signal(number)
                assert not request.has_arrived()
            signal.raise_signal(number)
        finally:
            faulthandler.unregister(number)
    assert (tmp_path / "stacks.txt").read_bytes().count(b"most recent call first") == 2


@needs_signals
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda number: number.name)
def test_a_request_ends_only_a_wait_that_is_stuck(number, monkeypatch):
    with handling(number, signal.SIG_DFL), catching_stop_signals(is_impatient=True):
        with interruptible_wait("the first batch"):
            signal.raise_signal(number)
        monkeypatch.setattr(stop_requests, "STUCK_S", 0.1)
        with pytest.raises(InterruptedError, match="second batch"), interruptible_wait("the second batch"):
            threading.Event().wait(PATIENCE_S)
