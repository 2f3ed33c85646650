"""Graceful termination of the SLURM job steps that a study's launcher has started.

srun does not forward SIGTERM: it kills its tasks with SIGKILL, so they cannot save a checkpoint. `scancel
--signal=TERM` delivers the signal to the tasks themselves.
"""

import os
import re
import socket
import subprocess
from contextlib import suppress

from semraft.system.processes import session_of

TIMEOUT_S = 10.0


def terminate_job_steps() -> bool:
    """Send SIGTERM to the tasks of every job step whose srun belongs to the session of this process.

    Searching by session also finds an srun that was started by a wrapper script.

    Returns:
        Whether there is such a step. False if SLURM is not installed or does not respond.
    """
    job = [os.environ["SLURM_JOB_ID"]] if "SLURM_JOB_ID" in os.environ else []
    try:
        listing = _run("scontrol", "--oneliner", "show", "step", *job)
        # A step that still waits for resources has no number. It has no tasks, so its srun can be terminated.
        listed_steps = re.findall(r"^StepId=(\S+\.\d+) .*\bSrunHost:Pid=(\S+):(\d+)", listing, re.MULTILINE)
        local_host, steps = socket.gethostname().partition(".")[0], []
        for step, host, pid in listed_steps:
            with suppress(OSError):  # That srun may have exited.
                if host.partition(".")[0] == local_host and session_of(int(pid)) == session_of(0):
                    steps.append(step)
        if steps:
            _run("scancel", "--signal=TERM", *steps)
    except OSError, subprocess.TimeoutExpired:
        return False
    return bool(steps)


def _run(*command: str) -> str:
    return subprocess.run(command, capture_output=True, timeout=TIMEOUT_S).stdout.decode(errors="replace")
