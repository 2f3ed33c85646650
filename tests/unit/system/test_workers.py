"""Starting a worker hides the script from that worker, but not from the other threads."""

import sys
from concurrent.futures import ThreadPoolExecutor
from importlib.machinery import ModuleSpec
from multiprocessing.context import SpawnProcess
from multiprocessing.spawn import get_preparation_data
from types import ModuleType

import pytest

from semraft.system import workers


@pytest.mark.parametrize("spec", [None, ModuleSpec("tools.train", None)], ids=["file", "module"])
def test_other_threads_see_the_script_while_a_worker_starts(spec, monkeypatch):
    def look():
        return sys.modules["__main__"], get_preparation_data("child")

    script = ModuleType("__main__")
    script.__file__ = "train.py"
    script.__spec__ = spec
    monkeypatch.setitem(sys.modules, "__main__", script)
    monkeypatch.setattr(workers, "are_forked", lambda: False)
    before = look()
    seen = []
    with ThreadPoolExecutor(1) as pool:
        monkeypatch.setattr(SpawnProcess, "start", lambda _: seen.append(pool.submit(look).result()))
        workers.worker_context().Process().start()
    assert seen == [before]
    assert script.__spec__ is spec
