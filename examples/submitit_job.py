"""Submit a training run to SLURM with submitit: `python submitit_job.py`. Without SLURM, it runs locally.

submitit announces a timeout or preemption with SIGUSR2, which would kill the training process. The process
therefore ignores SIGUSR2 and receives SIGTERM, at which it saves a checkpoint. submitit requeues a job after
at most `slurm_max_num_timeout` timeouts (default: 3). For several GPUs, put torchrun in front of `semraft`.
"""

import os
import signal
import subprocess
from pathlib import Path

import submitit


class Training:
    """A training run that resumes in the next job when its job is interrupted."""

    def __init__(self, run, *arguments):
        self.run, self.arguments = run, arguments

    def __call__(self):
        has_started = Path(self.run, "config.json").exists()
        words = ["--resume", self.run] if has_started else [*self.arguments, "--output", self.run]
        handler = signal.signal(signal.SIGUSR2, signal.SIG_IGN)
        self.process = subprocess.Popen(["semraft", "train", *words])
        signal.signal(signal.SIGUSR2, handler)
        if self.process.wait() != 0:
            raise RuntimeError(f"{self.run}: training failed, see the log of this job")

    def checkpoint(self):
        self.process.terminate()
        # This method interrupts __call__, which holds the lock of Popen.wait.
        os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)
        return submitit.helpers.DelayedSubmission(Training(self.run, *self.arguments))


executor = submitit.AutoExecutor(folder="jobs")
executor.update_parameters(timeout_min=24 * 60, gpus_per_node=1, cpus_per_task=8)
job = executor.submit(
    Training("runs/a", "viper-baseline", "--data.root", "/data", "--weights", "raft-things")
)
print(job.job_id)
