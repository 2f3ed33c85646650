"""The connection to a stand-in for Ray. tests/e2e/test_ray.py uses the real one."""

import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

from semraft.cli.main import run
from semraft.system.engine import ray_cluster
from tests.systems import needs_linux


@needs_linux("Ray")
def test_any_thread_can_connect(monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", ray := Mock())
    monkeypatch.setattr(ray_cluster, "KEEPALIVE", {})
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(ray_cluster._connect, "auto").result() is ray


def test_a_study_without_its_cluster_writes_nothing(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", None)
    monkeypatch.setattr(ray_cluster, "KEEPALIVE", {})
    assert run(["study", "run", "smoke", "--out", str(tmp_path), "--ray", "auto"]) == 2
    assert not any(tmp_path.iterdir())
