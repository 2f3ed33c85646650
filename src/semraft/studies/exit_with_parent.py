"""Run a command and ask it to save and stop when the parent process exits or sends SIGTERM.

    python -m semraft.studies.exit_with_parent PARENT_PID COMMAND

A study that is killed must not leave training processes behind. Linux can signal a process when its parent
exits. On other systems the next `semraft study run` waits for the lock that the orphaned process holds.

The command runs as a child of this process for two reasons. SIGTERM must not reach srun, which answers it by
killing its tasks. And a Ray worker kills its direct children when it exits, which must not be the process
that has a checkpoint to save.
"""

import ctypes
import os
import signal
import subprocess
import sys
from functools import partial
from types import FrameType

from semraft.studies.slurm import terminate_job_steps

PR_SET_PDEATHSIG = 1
"""The prctl option that sets the signal for the death of the parent. The setting survives exec."""


def main() -> None:
    """Run the command and exit with its exit code, or with 128 + N if it was ended by signal N."""
    parent, *command = sys.argv[1:]
    _terminate_with(int(parent))
    try:
        # The command inherits the file descriptor of the job's lock.
        child = subprocess.Popen(command, close_fds=False, preexec_fn=partial(_terminate_with, os.getpid()))
    except OSError as error:
        sys.exit(f"semraft study run: cannot start {command[0]}: {error.strerror}; check --launcher")

    def request_stop(number: int, frame: FrameType | None) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # A second SIGTERM interrupts torchrun's shutdown.
        if not terminate_job_steps(os.getsid(0)):
            child.terminate()

    signal.signal(signal.SIGTERM, request_stop)
    code = child.wait()
    sys.exit(code if code >= 0 else 128 - code)


def _terminate_with(parent: int) -> None:
    """Ask Linux to send SIGTERM to this process when the process `parent` exits."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != parent:  # The parent exited before the request.
            os._exit(1)


if __name__ == "__main__":
    main()
