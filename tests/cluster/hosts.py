"""Test hosts: each has its own network interface, name, processes and shared memory. All share the files."""

import ipaddress
import os
import socket
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

import psutil

from tests.patience import PATIENCE_S

BRIDGE = "switch"
NAMES = ("first", "second")
ADDRESSES = {"first": "192.0.2.1", "second": "192.0.2.2"}
"""RFC 5737 reserves these addresses for examples. The hosts have no route to any other network."""
SITE = Path(__file__).parent / "site"
BOOT = """
hostname {name} && mount -t tmpfs none /run && mount -t tmpfs none /dev/shm && ip link set lo up || exit
echo ready
sleep infinity & wait
"""


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


def is_isolated():
    """Return whether root runs the tests as the first process of namespaces without any outer address."""
    families = (socket.AF_INET, socket.AF_INET6)
    interfaces = psutil.net_if_addrs().values()
    addresses = [entry.address for entries in interfaces for entry in entries if entry.family in families]
    has_only_loopback = all(ipaddress.ip_address(address).is_loopback for address in addresses)
    return os.getpid() == 1 and os.geteuid() == 0 and has_only_loopback


def create_network(folder):
    """Create the switch and the names of the hosts, and return their environment variables."""
    names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
    files = {"hosts": f"127.0.0.1 localhost\n{names}", "resolv.conf": "nameserver 127.0.0.1\n"}
    for name, text in files.items():
        (folder / name).write_text(text)
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)
    ip(f"link add {BRIDGE} up type bridge")
    # A training run pauses only in this form of the command.
    (folder / "semraft").write_text(f'#!/bin/sh\nexec {sys.executable} -m semraft "$@"\n')
    (folder / "semraft").chmod(0o755)
    return {
        **{name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")},
        "HOME": str(folder),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
        "PATH": f"{folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PYTHONPATH": os.pathsep.join(filter(None, (str(SITE), os.environ.get("PYTHONPATH")))),
        "OMP_NUM_THREADS": "1",
    }


@dataclass
class Command:
    """A shell command that runs on a host, and the file that holds its output."""

    process: subprocess.Popen
    log: Path

    @property
    def output(self):
        return self.log.read_text()

    def wait(self):
        return self.process.wait(PATIENCE_S)

    def finish(self):
        assert self.wait() == 0, self.output


@dataclass
class Host:
    """A machine that can lose its link or its power."""

    name: str
    folder: Path
    environment: dict[str, str]
    commands: list[Command] = field(default_factory=list)
    machine: subprocess.Popen | None = None
    init: int = 0
    """The id of the host's first process, as the tests see it."""

    @property
    def cable(self):
        # The kernel removes the interface of a dead host late, so each boot needs a new name.
        return f"c{self.init}"

    def boot(self):
        namespaces = ["--net", "--uts", "--ipc", "--pid", "--mount-proc", "--fork", "--kill-child"]
        script = BOOT.format(name=self.name)
        self.machine = subprocess.Popen(
            ["unshare", *namespaces, "bash", "-c", script], stdout=subprocess.PIPE
        )
        with self.machine.stdout as printed:
            assert printed.readline() == b"ready\n"
        pid = self.machine.pid
        self.init = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
        mac = f"02:00:00:00:00:0{NAMES.index(self.name) + 1}"
        ip(f"link add {self.cable} up type veth peer name eth0 address {mac} netns {self.init}")
        self.plug_in()
        self.start(f"ip address add {ADDRESSES[self.name]}/24 dev eth0 && ip link set eth0 up").finish()

    def plug_in(self):
        ip(f"link set {self.cable} master {BRIDGE}")

    def cut_link(self):
        """Drop all packets from and to the host. No side is told, as when a switch fails."""
        ip(f"link set {self.cable} nomaster")

    def power_off(self):
        """End all processes of the host at once, without closing their connections."""
        if self.machine is None:
            return
        self.cut_link()
        self.machine.kill()
        self.machine.wait()
        self.machine = None
        for command in self.commands:
            command.wait()

    def start(self, script, **variables):
        log = self.folder / f"{self.name}-{len(self.commands)}.log"
        with open(log, "w") as file:
            process = subprocess.Popen(
                ["nsenter", "--all", f"--target={self.init}", f"--wd={self.folder}", "sh", "-c", script],
                env=self.environment | variables,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            )
        self.commands.append(Command(process, log))
        return self.commands[-1]


def wait_for(condition, *commands, patience_s=PATIENCE_S):
    """Wait until a condition holds, and fail if one of the commands ends before."""
    deadline_s = time.monotonic() + patience_s
    while not condition():
        assert time.monotonic() < deadline_s, "waited in vain"
        for command in commands:
            assert command.process.poll() is None or condition(), command.output
        time.sleep(0.1)
