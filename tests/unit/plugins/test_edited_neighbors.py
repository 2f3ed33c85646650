"""The edit of a neighbor takes effect and is recorded, whoever has imported it or has added its folder."""

import importlib
import os
import pickle
import sys
from pathlib import Path

import pytest

import semraft
from semraft.plugins import folders, loading
from semraft.plugins.loading import import_plugin
from semraft.plugins.registry import use_plugins
from semraft.storage.user_code import changed_files
from tests.unit.plugins.made import write

pytestmark = pytest.mark.usefixtures("in_own_folder")

GUARD = "import sys\nif 'fork' not in sys.path: sys.path.insert(0, 'fork')\n"


def write_fork(value):
    write("fork/fork_net.py", "from fork_scale import VALUE")
    write("fork/fork_scale.py", f"VALUE = {value}")


@pytest.mark.parametrize("is_imported", [False, True])
@pytest.mark.parametrize("first_lines", [GUARD, "import init_paths\n"])
def test_an_edit_behind_a_guarded_folder_takes_effect(first_lines, is_imported):
    write_fork(1)
    write("fork/fork_state.py", "")
    write("a/init_paths.py", GUARD)
    write("a/plugin.py", f"{first_lines}from fork_net import VALUE\nimport fork_state")
    if is_imported:
        sys.path.append("fork")
        importlib.import_module("fork_net")
        importlib.import_module("fork_state")
    old = import_plugin("a/plugin.py")
    write_fork(2)
    new = import_plugin("a/plugin.py")
    assert (old.module.VALUE, new.module.VALUE) == (1, 2)
    assert changed_files(new.record([]), old.record([])) == ["../fork/fork_scale.py"]
    assert not is_imported or new.module.fork_state is old.module.fork_state


def test_an_edit_between_the_scripts_import_and_the_first_use_takes_effect(monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    write_fork(1)
    sys.path.append("fork")
    importlib.import_module("fork_net")
    os.utime(sys.modules["fork_scale"].__spec__.cached, (1, 1))
    write_fork(2)
    assert import_plugin(write("fork/plugin.py", "from fork_net import VALUE")).module.VALUE == 2


def test_an_edit_takes_effect_if_the_script_imports_the_neighbor_before_a_function_does():
    write_fork(1)
    file = write("fork/plugin.py", "def value():\n    from fork_net import VALUE\n    return VALUE")
    import_plugin(file)
    importlib.import_module("fork_net")
    write_fork(2)
    assert import_plugin(file).module.value() == 2


def test_an_edit_reaches_both_plugins_that_share_a_neighbor():
    plugins = [write(f"{name}/plugin.py", f"{GUARD}from fork_net import VALUE") for name in ("a", "b")]
    for value in (1, 2):
        write_fork(value)
        assert [import_plugin(file).module.VALUE for file in plugins] == [value, value]
        plugins.reverse()


def test_a_plugin_that_is_edited_to_append_another_fork_gets_it():
    for name in ("first", "second"):
        write(f"{name}/fork_net.py", f"NAME = {name!r}")
        write("a/plugin.py", f"import sys\nsys.path.append({name!r})\nfrom fork_net import NAME")
        assert name == import_plugin("a/plugin.py").module.NAME


def test_an_edited_submodule_of_the_scripts_package_takes_effect():
    write("fork_package/__init__.py", "")
    write("plugin.py", "from fork_package import scale")
    for value in (1, 2):
        write("fork_package/scale.py", f"VALUE = {value}")
        package = importlib.import_module("fork_package")
        assert value == import_plugin("plugin.py").module.scale.VALUE
        assert sys.modules["fork_package"] is package


def test_a_worker_with_the_callers_path_gets_the_plugins_own_fork(monkeypatch):
    for name in ("a", "b"):
        write(f"{name}/core/fork_net.py", f"def read(pair): return {name!r}")
        lines = (
            f"import semraft, sys\nif '{name}/core' not in sys.path: sys.path.append('{name}/core')",
            "from fork_net import read",
            "def index(root, split):",
            "    return semraft.FlowDataset(name='', split=split, pairs=(pair,), read=read, hide=read)",
            "pair = semraft.Pair(id='0', scene='0', files={})",
            f"DATASETS = dict({name}=index)",
        )
        write(f"{name}/plugin.py", "\n".join(lines))
    with use_plugins(["a/plugin.py", "b/plugin.py"]):
        sent = pickle.dumps(semraft.open_dataset("b", Path()).hide)
    monkeypatch.setattr(loading, "_imported", {})
    monkeypatch.setattr(loading, "_neighborhoods", {})
    folders.ADDED_FOLDERS.clear()
    del sys.modules["fork_net"]
    assert pickle.loads(sent)(None) == "b"
