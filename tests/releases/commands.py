"""Run semraft's commands in this process."""

import io
import signal
from contextlib import redirect_stdout

from torch.optim.optimizer import register_optimizer_step_post_hook

from semraft.cli import main


def run(command, exit_code=0):
    """Run a command, check its exit code and return its standard output."""
    with redirect_stdout(io.StringIO()) as printed:
        assert main.run(command.split()) == exit_code, command
    return printed.getvalue()


def run_and_stop(command):
    """Run a training command and send it SIGTERM during its first step."""
    with register_optimizer_step_post_hook(lambda *_: signal.raise_signal(signal.SIGTERM)):
        run(command, exit_code=1)
