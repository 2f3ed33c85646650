"""Make `python -m semraft train` wait for a stop request after the steps in the variable PAUSE_AT.

Tests put this folder on PYTHONPATH to interrupt a training run at a known step, however it was launched. The
file RUN/paused-STEP shows that the run is waiting, and the file RUN/continue ends the wait.
"""

import os
import sys
import time


def pause_after(steps):
    from semraft.training.session import Session

    end_if_agreed = Session.end_if_agreed

    def end_or_pause(session, *arguments):
        end_if_agreed(session, *arguments)
        if session.state.step in steps:
            (session.run / f"paused-{session.state.step}").touch()
            while not session.is_asked() and not (session.run / "continue").exists():
                time.sleep(0.05)
            # Simulate a slow step, so that a SIGKILL after the request arrives before the checkpoint.
            time.sleep(1)

    Session.end_if_agreed = end_or_pause


if sys.orig_argv[1:4] == ["-m", "semraft", "train"] and os.environ.get("PAUSE_AT"):
    pause_after({int(step) for step in os.environ["PAUSE_AT"].split()})
