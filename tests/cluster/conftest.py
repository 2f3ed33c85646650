"""Two hosts on one switch, as network namespaces. `make test-cluster` runs the tests of this folder.

The tests start only inside namespaces of their own, which have no route out.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cluster.hosts import ADDRESSES, BRIDGE, NAMES, Host, ip
from tests.slurm.conftest import is_isolated

SITE = Path(__file__).parent / "site"


@pytest.fixture(scope="session")
def network(tmp_path_factory):
    """Create the switch, and return the environment variables of the hosts."""
    # A test that is the first process of its namespace was started by `make test-cluster`.
    if not (os.getpid() == 1 and os.geteuid() == 0 and is_isolated()):
        pytest.skip("needs root and namespaces of its own: run `make test-cluster`")
    folder = tmp_path_factory.mktemp("network")
    names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
    files = {"hosts": f"127.0.0.1 localhost\n{names}", "resolv.conf": "nameserver 127.0.0.1\n"}
    for name, text in files.items():
        (folder / name).write_text(text)
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)
    ip(f"link add {BRIDGE} up type bridge")
    # Ray queries the cloud providers' metadata addresses even when usage reporting is off, unless this file
    # names the provider.
    (folder / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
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
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_TMPDIR": "/run",
        "RAY_HEAD": f"{ADDRESSES['first']}:6379",
    }


@pytest.fixture
def hosts(network, tmp_path):
    """Boot both hosts. Their commands run in `tmp_path`."""
    both = [Host(name, tmp_path, network) for name in NAMES]
    try:
        for host in both:
            host.boot()
        yield both
    finally:
        for host in both:
            host.power_off()
