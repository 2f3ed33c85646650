"""A plugin imports the same files from every directory and beside every other plugin."""

import importlib
import pickle
import sys

import pytest

import semraft
from semraft.plugins.loading import import_plugin, require_distinct_neighbors
from semraft.storage.user_code import changed_files
from tests.unit.plugins.made import write

pytestmark = pytest.mark.usefixtures("in_own_folder")

ADD_CORE = "import os, sys\nsys.path.append(os.path.join(os.path.dirname(__file__), 'core'))\n"
LAYOUTS = {
    "module": ("from beside import VALUE\nvalue = lambda: VALUE", "beside.py"),
    "in a function": ("def value():\n    import beside\n    return beside.VALUE", "beside.py"),
    "by name": (
        "import importlib\nbeside = importlib.import_module('beside')\nvalue = lambda: beside.VALUE",
        "beside.py",
    ),
    "through a package": ("from beside_package import value", "beside_package/inner.py"),
    "plain folder": ("import beside.inner\nvalue = lambda: beside.inner.VALUE", "beside/inner.py"),
    "added folder": (f"{ADD_CORE}from beside import VALUE\nvalue = lambda: VALUE", "core/beside.py"),
}


def write_plugin(folder, layout, value):
    code, neighbor = LAYOUTS[layout]
    write(
        f"{folder}/beside_package/__init__.py", "def value():\n    from .inner import VALUE\n    return VALUE"
    )
    write(f"{folder}/{neighbor}", f"VALUE = {value}")
    return write(f"{folder}/plugin.py", code)


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("is_taken", [False, True])
def test_each_plugin_gets_its_own_neighbor(layout, is_taken):
    write("beside.py", "VALUE = 0")
    of_script = is_taken and importlib.import_module("beside")
    plugins = [import_plugin(write_plugin(name, layout, value)) for name, value in (("a", 1), ("b", 2))]
    assert [plugin.module.value() for plugin in 2 * plugins] == [1, 2, 1, 2]
    assert not is_taken or sys.modules["beside"] is of_script
    with pytest.raises(pickle.PicklingError, match="beside"):
        require_distinct_neighbors([plugin.name for plugin in plugins])


@pytest.mark.parametrize("layout", LAYOUTS)
def test_an_edited_neighbor_makes_a_new_version_and_leaves_the_old_one(layout):
    old = import_plugin(write_plugin("a", layout, 1))
    assert import_plugin("a/plugin.py") is old
    new = import_plugin(write_plugin("a", layout, 2))
    assert (new.module.value(), old.module.value(), new.module.value()) == (2, 1, 2)
    assert changed_files(new.record([]), old.record([])) == [LAYOUTS[layout][1]]


def test_comments_names_and_other_files_are_no_change():
    old = import_plugin(write_plugin("a", "module", 1))
    write_plugin("b", "module", "(1)  # One.")
    write("b/beside_package/__init__.py", "")
    new = import_plugin(write("b/renamed.py", f'"""A loss."""\n\n{LAYOUTS["module"][0]}'))
    assert not changed_files(new.record([]), old.record([]))


def test_a_script_and_two_plugins_of_one_folder_share_a_neighbor():
    write("beside.py", "class Thing: ...")
    one, two = (import_plugin(write(name, "import beside")).module for name in ("one.py", "two.py"))
    assert one.beside is two.beside is importlib.import_module("beside")
    assert isinstance(pickle.loads(pickle.dumps(one.beside.Thing())), one.beside.Thing)


@pytest.mark.parametrize("name", ["pickle", "pytest"])
def test_an_installed_module_wins_with_a_warning(name):
    write(f"a/{name}.py", "raise ValueError")
    with pytest.warns(semraft.SemraftWarning, match=f"{name}.py"):
        plugin = import_plugin(write("a/plugin.py", f"import {name} as found"))
    assert plugin.module.found is sys.modules[name]
