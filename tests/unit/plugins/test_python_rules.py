"""A plugin imports what plain Python imports with the plugin's folder at the end of its path."""

import builtins
import importlib
import os
import random
import runpy
import site
import sys
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

import semraft
from semraft.plugins.loading import import_plugin
from semraft.storage.user_code import changed_files
from tests.patience import PATIENCE_S
from tests.tiers import search_size
from tests.unit.plugins.made import write

pytestmark = pytest.mark.usefixtures("in_own_folder")

NAMES = ("rule_a", "rule_b", "rule_c")
FOLDERS = ("plugins", "plugins/core", "fork", "fork/core", "installed", "script")
REPORT = """\
import importlib, os, sys
found = []

def note(module):
    found.append(module.__file__ or [os.path.abspath(part) for part in module.__path__])
"""


def plugin(*lines, name="plugins/mine.py"):
    return import_plugin(write(name, "\n".join(["import sys", *lines])))


def install(folder):
    """Add a folder to the path as an editable installation does."""
    write("site/installed.pth", os.path.abspath(folder))
    site.addsitedir("site")


def write_layout(rng):
    """Give each folder some of the NAMES, as modules, packages or folders without `__init__.py`."""
    for folder in FOLDERS:
        Path(folder).mkdir(exist_ok=True)
        for number, name in enumerate(NAMES):
            later = "".join(guarded(f"import {other}") for other in NAMES[number + 1 :] if rng.random() < 0.3)
            for file in rng.choice(
                [[], [".py"], [".py"], ["/__init__.py", "/inner.py"], ["/inner.py"], ["/x.txt"]]
            ):
                write(f"{folder}/{name}{file}", later)


def guarded(statement):
    return f"try: {statement}\nexcept ImportError: pass\n"


def draw_statements(rng):
    """Return some imports, with edits of `sys.path` and `sys.modules` between them."""
    lines = []
    for _ in range(rng.randrange(4, 12)):
        folder = os.path.abspath(rng.choice(FOLDERS[1:4]))
        name = rng.choice(NAMES)
        dotted = name + rng.choice(["", ".inner"])
        imports = [
            f"import {dotted} as module; note(module)",
            f"from {name} import inner; note(inner)",
            f"note(importlib.import_module({dotted!r}))",
        ]
        edits = [
            f"sys.path.insert({rng.randrange(2)}, {folder!r})",
            f"sys.path.append({folder!r})",
            f"if {folder!r} not in sys.path: sys.path.insert(0, {folder!r})",
            f"if {folder!r} in sys.path: sys.path.remove({folder!r})",
            f"for key in [key for key in sys.modules if key.startswith({name!r})]: del sys.modules[key]",
        ]
        if rng.random() < 0.55:
            lines += [f"try: {rng.choice(imports)}", "except ImportError: found.append(None)"]
        else:
            lines.append(rng.choice(edits))
    return lines


@contextmanager
def in_layout(has_script):
    path = list(sys.path)
    install("installed")
    if has_script:
        sys.path.insert(0, os.path.abspath("script"))
    importlib.invalidate_caches()
    yield
    sys.path[:] = path
    for name in [name for name in sys.modules if name.startswith(NAMES)]:
        del sys.modules[name]


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:.*is not imported")
def test_random_layouts_give_the_files_of_plain_python(tmp_path, monkeypatch):
    files = set()
    for seed in range(search_size(20, 60)):
        rng = random.Random(seed)
        (tmp_path / str(seed)).mkdir()
        monkeypatch.chdir(tmp_path / str(seed))
        write_layout(rng)
        at_top = "\n".join(draw_statements(rng))
        in_function = "\n    ".join(["def build():", *draw_statements(rng)])
        file = write("plugins/mine.py", f"{REPORT}\n{at_top}\n{in_function}")
        has_script = rng.random() < 0.3
        with in_layout(has_script):
            sys.path.append(os.path.abspath("plugins"))
            expected = runpy.run_path(file)
            expected["build"]()
        with in_layout(has_script):
            module = import_plugin(file).module
            module.build()
        assert module.found == expected["found"], seed
        files.update(Path(one).parts[-2] for one in module.found if isinstance(one, str))
    assert files >= {"plugins", "core", "fork", "installed", "script", *NAMES}


@pytest.mark.parametrize("has_finder", [False, True])
def test_a_plugin_may_have_the_name_of_the_package_that_it_wraps(has_finder, monkeypatch):
    class EditableFinder:
        def find_spec(self, name, path, target=None):
            return importlib.machinery.PathFinder.find_spec(name, [os.path.abspath("source")])

    write("source/wrapped/__init__.py", "NAME = 'installed'")
    if has_finder:
        monkeypatch.setattr(sys, "meta_path", [*sys.meta_path, EditableFinder()])
    else:
        install("source")
    assert plugin("from wrapped import NAME", name="wrapped.py").module.NAME == "installed"


def test_torch_hub_loads_each_plugins_repository():
    names = []
    for name in ("a", "b"):
        write(f"{name}/hub_model.py", "NAME = 'beside the plugin'")
        write(f"{name}/fork/hub_model.py", f"NAME = {name!r}")
        write(f"{name}/fork/hubconf.py", "from hub_model import NAME\ndef name(): return NAME")
        lines = "import torch", f"NAME = torch.hub.load('{name}/fork', 'name', source='local')"
        names.append(plugin(*lines, name=f"{name}/mine.py").module.NAME)
    assert names == ["a", "b"]


def test_the_functions_of_two_plugins_get_and_record_their_own_forks():
    plugins = []
    for name in ("a", "b"):
        write(f"{name}/core/forked.py", f"NAME = {name!r}")
        body = f"    sys.path.append('{name}/core')", "    from forked import NAME", "    return NAME"
        plugins.append(plugin("def build():", *body, name=f"{name}/mine.py"))
    assert [one.module.build() for one in 2 * plugins] == ["a", "b", "a", "b"]
    assert changed_files(*(one.record([]) for one in plugins)) == ["core/forked.py"]


def test_a_plugin_without_a_namesake_gets_the_module_of_the_working_directory():
    write("helper.py", "NAME = 'working directory'")
    write("a/helper.py", "NAME = 'a'")
    found = [plugin("from helper import NAME", name=f"{name}/mine.py").module.NAME for name in ("a", "b")]
    assert found == ["a", "working directory"]


def test_a_folder_of_data_does_not_hide_a_module_of_the_working_directory():
    write("drives.py", "NAME = 'working directory'")
    write("plugins/drives/list.txt", "")
    assert plugin("from drives import NAME").module.NAME == "working directory"


@pytest.mark.parametrize("is_taken", [False, True])
def test_threads_may_import_while_the_plugin_is_imported(is_taken):
    write("indexing.py", "")
    write("plugins/indexing.py", "SIZE = 3")
    if is_taken:
        importlib.import_module("indexing")
    lines = (
        "from concurrent.futures import ThreadPoolExecutor",
        "def read():",
        "    import colorsys, indexing",
        "    return indexing.SIZE",
        f"SIZE = ThreadPoolExecutor().submit(read).result(timeout={PATIENCE_S})",
    )
    assert plugin(*lines).module.SIZE == 3


def test_neighbors_see_the_real_builtins_and_no_hook_stays(monkeypatch):
    monkeypatch.setattr(builtins, "xrange", None, raising=False)
    hooks = builtins.__import__, list(sys.meta_path)
    write("plugins/devkit.py", "STEPS = xrange(2)")
    module = plugin("import builtins", "builtins.xrange = range", "import devkit").module
    assert range(2) == module.devkit.STEPS
    assert (builtins.__import__, sys.meta_path) == hooks


def test_a_folder_without_an_init_file_is_a_namespace_package():
    write("plugins/settings/defaults.py", "SIZE = 3")
    write("settings/local.py", "")
    lines = "from importlib.resources import files", "from settings import defaults, local"
    module = plugin(*lines, "TEXT = files('settings').joinpath('defaults.py').read_text('utf-8')").module
    assert module.TEXT == "SIZE = 3"


def test_a_fork_that_precedes_an_installed_module_is_recorded_without_a_warning(monkeypatch):
    monkeypatch.delitem(sys.modules, "tensorboard", raising=False)
    write("fork/tensorboard.py", "")
    try:
        record = plugin("sys.path.insert(0, 'fork')", "import tensorboard").record([])
        assert "../fork/tensorboard.py" in record["code"]
    finally:
        del sys.modules["tensorboard"]


def test_a_neighbor_that_another_folder_hides_is_named():
    write("script/hidden.py", "")
    write("plugins/hidden.py", "")
    sys.path.insert(0, os.path.abspath("script"))
    with pytest.warns(semraft.SemraftWarning, match="plugins.hidden.py is not imported.*script.hidden.py"):
        plugin("import hidden")


def test_a_hidden_neighbor_is_named_if_the_import_fails():
    write("plugins/random.py", "def robust(): ...")
    with (
        pytest.warns(semraft.SemraftWarning, match="plugins.random.py"),
        pytest.raises(ValueError, match="robust"),
    ):
        plugin("from random import robust")


@pytest.mark.parametrize("is_taken", [False, True])
@pytest.mark.parametrize("script", ["scripts/train.py", "launcher/start.py"])
def test_a_neighbor_precedes_a_module_beside_the_script(script, is_taken, monkeypatch):
    monkeypatch.setitem(sys.modules, "__main__", SimpleNamespace(__file__=os.path.abspath(script)))
    sys.path[0] = os.path.abspath("scripts")
    for folder in ("scripts", "a"):
        write(f"{folder}/helper.py", f"NAME = {folder!r}")
    of_script = is_taken and importlib.import_module("helper")
    found = [plugin("from helper import NAME", name=f"{name}/mine.py").module.NAME for name in ("a", "b")]
    assert found == ["a", "scripts"]
    assert not is_taken or sys.modules["helper"] is of_script


@pytest.mark.parametrize("statement", ["open_later = 'fork/weights.pt'", "sys.path.append('core')"])
def test_a_folder_of_the_notebook_keeps_its_place_after_an_edit(statement):
    lines = "def build():", f"    {statement}", "    import math"
    module = plugin(*lines).module
    sys.path.insert(0, "fork")
    module.build()
    write("fork/forked.py", "")
    plugin(*lines, "import forked")
    assert sys.path[0] == "fork"


def test_the_warning_of_a_module_points_at_its_import_while_the_hook_stays():
    plugin("def build():", "    import math")
    write("legacy.py", "import warnings\nwarnings.warn('old', DeprecationWarning, stacklevel=2)")
    importlib.invalidate_caches()
    with pytest.warns(DeprecationWarning, match="old") as caught:
        import legacy  # noqa: F401
    assert caught[0].filename == __file__


def test_the_repeated_import_of_a_neighbor_does_not_search_all_modules(monkeypatch):
    write("plugins/helper.py", "")
    module = plugin("def build():", "    import helper").module
    module.build()
    monkeypatch.delattr("semraft.plugins.namesakes.family_of")
    module.build()
