"""Two hosts on one switch, as network namespaces. `make test-cluster` runs the tests of this folder.

The tests start only inside namespaces of their own, which have no route out.
"""

import pytest

from tests.cluster.hosts import ADDRESSES, NAMES, Host, create_network, is_isolated


@pytest.fixture(scope="session")
def network(tmp_path_factory):
    """Create the switch, and return the environment variables of the hosts."""
    if not is_isolated():
        pytest.skip("needs root and namespaces of its own: run `make test-cluster`")
    folder = tmp_path_factory.mktemp("network")
    # Ray queries the cloud providers' metadata addresses even when usage reporting is off, unless this file
    # names the provider.
    (folder / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    return {
        **create_network(folder),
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
