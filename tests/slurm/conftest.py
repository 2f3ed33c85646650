"""A real SLURM cluster of one node with simulated GPUs. `make test-slurm` runs the tests of this folder.

The daemons run without authentication, so they start only in a network namespace that has nothing but
loopback addresses.
"""

import ipaddress
import os
import shutil
import socket
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.patience import PATIENCE_S
from tests.slurm.scripts import PAUSE

CONFIGURATION = """
ClusterName=semraft
SlurmctldHost={host}(127.0.0.1)
SlurmUser=root
AuthType=auth/none
CredType=cred/none
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/spool
SlurmctldPidFile={folder}/slurmctld.pid
SlurmdPidFile={folder}/slurmd.pid
MailProg=/bin/true
MpiDefault=none
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
SchedulerParameters=sched_interval=1,batch_sched_delay=0
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
KillWait=120
MessageTimeout=60
SlurmdParameters=config_overrides
GresTypes=gpu
NodeName={host} NodeAddr=127.0.0.1 CPUs=32 Gres=gpu:4
PartitionName=normal Nodes=ALL Default=YES PriorityTier=1
PartitionName=grace Nodes=ALL PriorityTier=1 GraceTime=600
PartitionName=urgent Nodes=ALL PriorityTier=2 PreemptMode=OFF
"""


@dataclass(frozen=True)
class Slurm:
    """The client commands of the running cluster."""

    environment: dict[str, str]

    def run(self, *command, cwd=None, check=True):
        done = subprocess.run(command, env=self.environment, cwd=cwd, capture_output=True, text=True)
        assert done.returncode == 0 or not check, done.stderr
        return done.stdout.strip()

    def submit(self, *arguments, cwd):
        return self.run("sbatch", "--parsable", *arguments, cwd=cwd)

    def job(self, job):
        """Return the fields of `scontrol show job`."""
        words = self.run("scontrol", "--oneliner", "show", "job", job).split()
        return dict(word.split("=", 1) for word in words if "=" in word)

    def wait_until(self, condition):
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < deadline, self.run("squeue", "--states=all")
            time.sleep(0.5)

    def wait_for_end(self, job, restarts=0):
        """Wait until a job has ended or was requeued more than `restarts` times, and return its fields."""

        def has_ended():
            fields = self.job(job)
            if fields["JobState"] == "PENDING":
                return int(fields["Restarts"]) > restarts
            return fields["JobState"] not in ("RUNNING", "COMPLETING")

        self.wait_until(has_ended)
        return self.job(job)


def is_isolated():
    interfaces = pytest.importorskip("psutil").net_if_addrs().values()
    families = (socket.AF_INET, socket.AF_INET6)
    addresses = [entry.address for entries in interfaces for entry in entries if entry.family in families]
    return all(ipaddress.ip_address(address).is_loopback for address in addresses)


@pytest.fixture(scope="session")
def slurm(tmp_path_factory):
    if not (shutil.which("slurmctld") and os.geteuid() == 0 and is_isolated()):
        pytest.skip("needs slurm-wlm, root and a network namespace: run `make test-slurm`")
    folder = tmp_path_factory.mktemp("slurm")
    host = socket.gethostname().partition(".")[0]
    (folder / "slurm.conf").write_text(CONFIGURATION.format(host=host, folder=folder))
    (folder / "gres.conf").write_text(f"Name=gpu File={folder}/gpu[0-3]\n")
    for number in range(4):
        (folder / f"gpu{number}").symlink_to("/dev/null")
    for name in ("state", "spool", "programs"):
        (folder / name).mkdir()
    # Use the same command form as a study's jobs, because PAUSE recognizes only that form.
    command = folder / "programs" / "semraft"
    command.write_text(f'#!/bin/sh\nexec {sys.executable} -m semraft "$@"\n')
    command.chmod(0o755)
    cluster = Slurm(
        {
            **{name: value for name, value in os.environ.items() if not name.startswith("SLURM_")},
            "SLURM_CONF": str(folder / "slurm.conf"),
            "PATH": f"{command.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": os.pathsep.join(filter(None, (str(PAUSE), os.environ.get("PYTHONPATH")))),
            "OMP_NUM_THREADS": "1",
        }
    )
    with open(folder / "daemons.log", "w") as log:
        daemons = [
            subprocess.Popen([name, "-D"], env=cluster.environment, stdout=log, stderr=log)
            for name in ("slurmctld", "slurmd")
        ]

    def is_ready():
        assert all(daemon.poll() is None for daemon in daemons), (folder / "daemons.log").read_text()
        return cluster.run("sinfo", "--noheader", "--partition=normal", "--format=%T", check=False) == "idle"

    try:
        cluster.wait_until(is_ready)
        yield cluster
        cluster.run("scancel", "--user=root")
        cluster.wait_until(lambda: not cluster.run("squeue", "--noheader"))
    finally:
        for daemon in daemons:
            daemon.terminate()
            daemon.wait()
