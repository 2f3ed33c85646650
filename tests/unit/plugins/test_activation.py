"""A call uses the code of its plugins from its start to its end, in training as in evaluation."""

import importlib
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

import numpy as np
import pytest

import semraft
from semraft.data import DATASETS
from semraft.data.datasets.pairs import whole
from semraft.plugins.registry import active_plugins, use_plugins
from tests.e2e.small_study import write_inputs
from tests.unit.plugins.made import plugin_of


@pytest.mark.parametrize("second", ["one", "other"])
def test_a_plugin_outlasts_an_earlier_call_in_another_thread(second):
    plugins = {name: plugin_of(name, DATASETS={name: print}) for name in ("one", "other")}
    earlier = ExitStack()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(earlier.enter_context, use_plugins(plugins["one"])).result()
        with use_plugins(plugins[second]):
            thread.submit(earlier.close).result()
            assert [plugin.name for plugin in active_plugins()] == [second]
            assert DATASETS.keys() & plugins.keys() == {second}
    assert not active_plugins()


def test_an_edited_module_is_reported_until_it_is_reloaded(tmp_path, monkeypatch, request):
    monkeypatch.syspath_prepend(tmp_path)
    request.addfinalizer(lambda: sys.modules.pop("edited_plugin"))
    file = tmp_path / "edited_plugin.py"
    file.write_text("DATASETS = {'first': print}", "utf-8")
    with use_plugins("edited_plugin"):
        assert "first" in DATASETS
    file.write_text("DATASETS = {'second': print}", "utf-8")
    with pytest.warns(semraft.SemraftWarning, match="reload"), use_plugins("edited_plugin"):
        assert "first" in DATASETS
    importlib.reload(sys.modules["edited_plugin"])
    with use_plugins("edited_plugin"):
        assert DATASETS.keys() & {"first", "second"} == {"second"}


def test_training_reads_through_a_replaced_reader_of_a_built_in_dataset(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_inputs()
    inner = semraft.open_dataset("files", "yard")

    def read(pair):
        sample = inner.read(pair)
        return replace(sample, flow=-sample.flow)

    plugin = plugin_of(DATASETS={"flipped": lambda *_: replace(inner, read=read), "same": lambda *_: inner})
    flipped = semraft.open_dataset("flipped", plugins=plugin)
    np.testing.assert_array_equal(flipped.read_part(flipped.pairs[0], whole)[0].flow, -inner[0].flow)
    assert semraft.open_dataset("same", plugins=plugin).read_window is not None
