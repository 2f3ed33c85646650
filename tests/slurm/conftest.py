"""A real SLURM cluster of two nodes with simulated GPUs. `make test-slurm` runs the tests of this folder.

The nodes are the hosts of tests/cluster, and the controller runs beside the tests, on their switch. The
daemons have no authentication, so they start only in namespaces of their own, which have no route out.
"""

import shutil
import socket
import subprocess
import time
from dataclasses import dataclass

import pytest

from tests.cluster.hosts import BRIDGE, NAMES, Host, create_network, ip, is_isolated
from tests.patience import PATIENCE_S

CONTROLLER = "192.0.2.254"
CONFIGURATION = """
ClusterName=semraft
SlurmctldHost={host}({controller})
SlurmUser=root
AuthType=auth/none
CredType=cred/none
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/spool-%n
SlurmctldPidFile={folder}/slurmctld.pid
SlurmdPidFile=/run/slurmd.pid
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
ReturnToService=2
NodeName=first,second CPUs=32 RealMemory=16000 Gres=gpu:4
PartitionName=normal Nodes=ALL Default=YES PriorityTier=1
PartitionName=grace Nodes=ALL PriorityTier=1 GraceTime=600
PartitionName=urgent Nodes=ALL PriorityTier=2 PreemptMode=OFF
"""


@dataclass(frozen=True)
class Slurm:
    """The client commands of the running cluster."""

    environment: dict[str, str]
    nodes: dict[str, Host]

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

    def output(self, job):
        with open(self.job(job)["StdOut"]) as file:
            return file.read()

    def wait_for_file(self, job, path):
        """Wait until a job has created a file, and fail if the job ends before."""

        def exists():
            assert self.job(job)["JobState"] in ("PENDING", "RUNNING", "COMPLETING"), self.output(job)
            return path.exists()

        self.wait_until(exists)

    def restart_now(self, job, partition="normal"):
        """Shorten the two minutes that a requeued job waits.

        Requeuing revokes all credentials of the job up to the current whole second. A job that restarts
        within that second fails with "Job credential revoked".
        """
        changes = (f"Partition={partition}", "TimeLimit=24:00:00", "StartTime=now+2")
        self.run("scontrol", "update", f"JobId={job}", *changes)

    def boot(self, name):
        """Start a node, and wait until the controller uses it."""
        self.nodes[name].boot()
        daemon = self.nodes[name].start("exec slurmd -D -b")

        def is_ready():
            assert daemon.process.poll() is None, daemon.output
            states = self.run("sinfo", "--noheader", f"--nodes={name}", "--format=%T", check=False)
            return set(states.split()) & {"idle", "mixed", "allocated"}

        self.wait_until(is_ready)

    def notice_loss(self, name):
        """Do what the controller does when a node has been silent for five minutes."""
        self.run("scontrol", "update", f"NodeName={name}", "State=DOWN", "Reason=Not responding")


@pytest.fixture(scope="session")
def slurm(tmp_path_factory):
    if not (shutil.which("slurmctld") and is_isolated()):
        pytest.skip("needs slurm-wlm, root and namespaces of its own: run `make test-slurm`")
    folder = tmp_path_factory.mktemp("slurm")
    host = socket.gethostname().partition(".")[0]
    (folder / "slurm.conf").write_text(CONFIGURATION.format(host=host, controller=CONTROLLER, folder=folder))
    (folder / "gres.conf").write_text(f"Name=gpu File={folder}/gpu[0-3]\n")
    for number in range(4):
        (folder / f"gpu{number}").symlink_to("/dev/null")
    for name in ("state", *(f"spool-{node}" for node in NAMES)):
        (folder / name).mkdir()
    variables = {name: value for name, value in create_network(folder).items() if "SLURM" not in name}
    environment = variables | {"SLURM_CONF": str(folder / "slurm.conf")}
    ip("link set lo up")
    ip(f"link set {BRIDGE} address 02:00:00:00:00:fe")  # It would otherwise change with the nodes' cables.
    ip(f"address add {CONTROLLER}/24 dev {BRIDGE}")
    cluster = Slurm(environment, {name: Host(name, folder, environment) for name in NAMES})
    with open(folder / "controller.log", "w") as log:
        controller = subprocess.Popen(["slurmctld", "-D"], env=environment, stdout=log, stderr=log)
    try:
        for name in NAMES:
            cluster.boot(name)
        yield cluster
    finally:
        for node in cluster.nodes.values():
            node.power_off()
        controller.terminate()
        controller.wait()
