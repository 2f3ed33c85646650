"""Run a command and ask it to save and stop when the parent process exits or asks for it.

    python -m semraft.studies.exit_with_parent PARENT_PID COMMAND

A study that is killed must not leave training processes behind.

The command runs as a child of this process for two reasons. SIGTERM must not reach srun, which answers it by
killing its tasks. And a Ray worker kills its direct children when it exits, which must not be the process
that has a checkpoint to save.
"""

import sys

from semraft.studies.slurm import terminate_job_steps
from semraft.system.engine.worker import GRACE_S
from semraft.system.processes import lead_group


def main() -> None:
    """Run the command and exit with its exit code, or with 128 + N if it was ended by signal N."""
    parent, *command = sys.argv[1:]
    try:
        sys.exit(lead_group(command, int(parent), GRACE_S, terminate_job_steps))
    except OSError as error:
        sys.exit(f"semraft study run: cannot start {command[0]}: {error.strerror}; check --launcher")


if __name__ == "__main__":
    main()
