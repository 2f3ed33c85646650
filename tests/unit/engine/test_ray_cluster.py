"""The connection to a stand-in for Ray. tests/e2e/test_ray.py uses the real one."""

import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

from semraft.engine import ray_cluster
from tests.systems import needs_linux


@needs_linux("Ray")
def test_any_thread_can_connect(monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", ray := Mock())
    monkeypatch.setattr(ray_cluster, "KEEPALIVE", {})
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(ray_cluster._connect, "auto").result() is ray
