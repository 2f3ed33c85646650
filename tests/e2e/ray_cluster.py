"""A Ray cluster on loopback."""

import pytest

from tests.systems import PAUSE


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Start a head node without cores and two worker nodes with one core each."""
    # Ray queries the cloud providers' metadata addresses even when usage reporting is off, unless this file
    # names the provider.
    (tmp_path / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    variables = {
        "HOME": str(tmp_path),
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # On any system, this makes Ray use the loopback address.
        "OMP_NUM_THREADS": "1",
        "PYTHONPATH": str(PAUSE),
        "PAUSE_AT": "4",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    pytest.importorskip("ray", reason="needs the extra `ray`")
    from ray._private import ray_constants
    from ray.cluster_utils import Cluster

    assert not ray_constants.ENABLE_RAY_CLUSTER, "Ray was imported before the variables were set"
    # With TPUs, Ray would ask a metadata server for their type.
    node = {"node_ip_address": "127.0.0.1", "resources": {"TPU": 0}}
    head = {"num_cpus": 0, "include_dashboard": False, **node}
    # An exit handler would keep each node's client, whose destructor would crash later forked workers.
    cluster = Cluster(initialize_head=True, head_node_args=head, shutdown_at_exit=False)
    try:
        for _ in range(2):
            cluster.add_node(num_cpus=1, **node)
        yield cluster
    finally:
        cluster.shutdown()
