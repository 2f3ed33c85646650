"""Packages import each other in one direction only, and the lightweight modules do not import torch."""

import ast
import subprocess
import sys
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import semraft
from tests.helpers import PATIENCE_S

SOURCE = Path(semraft.__file__).parent
MODULES = {
    ".".join(file.relative_to(SOURCE.parent).with_suffix("").parts).removesuffix(".__init__"): file
    for file in sorted(SOURCE.rglob("*.py"))
}
LAYERS = [
    ["extras", "notices"],
    ["storage"],
    ["shipped", "scene_types"],
    ["kernels", "sample", "distributed"],
    ["config"],
    ["ops", "runs"],
    ["data", "models", "losses", "metrics"],
    ["runtime", "plugins"],
    ["objects", "scene"],
    ["inference", "diagnosis"],
    ["sequence"],
    ["evaluation", "export"],
    ["training"],
    ["analysis"],
    ["report"],
    ["studies"],
    ["experiments"],
    ["compat"],
    ["api"],
    ["cli"],
]
"""From bottom to top. A package imports from lower layers only, and never from its own layer."""
READS_FILES_ONLY = {
    "analysis": {"analysis", "config", "metrics", "runs", "storage"},
    "report": {"report", "analysis", "diagnosis", "config", "data", "metrics", "ops", "runs", "storage"},
}
"""Packages that may not import the code that trains or evaluates."""


def package_of(module: str) -> str:
    return module.removeprefix("semraft.").split(".")[0]


def imports_of(file: Path) -> set[str]:
    """Return the semraft modules that a file imports, at the top or inside a function."""
    names = set()
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{file}: relative import"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                names.add(submodule if submodule in MODULES else node.module)
    return {name for name in names if name.startswith("semraft.")}


@pytest.mark.parametrize("module", [name for name in MODULES if name not in ("semraft", "semraft.__main__")])
def test_imports_go_down(module: str) -> None:
    package, imported = package_of(module), imports_of(MODULES[module])
    layer = next(index for index, packages in enumerate(LAYERS) if package in packages)
    below = {name for packages in LAYERS[:layer] for name in packages} | {package}
    assert imported <= MODULES.keys()
    assert {package_of(name) for name in imported} <= READS_FILES_ONLY.get(package, below)


def test_there_is_no_import_cycle() -> None:
    graph = {module: imports_of(file) for module, file in MODULES.items()}
    assert set(TopologicalSorter(graph).static_order()) == MODULES.keys()


def test_the_step_imports_nothing_that_observes_it() -> None:
    observers = ("semraft.training.monitor", "semraft.diagnosis", "semraft.runs")
    assert [name for name in imports_of(MODULES["semraft.training.step"]) if name.startswith(observers)] == []


def run_python(code: str) -> str:
    return subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True, timeout=PATIENCE_S
    ).stdout


@pytest.mark.parametrize(
    "module", ["semraft", "semraft.cli.main", "semraft.config.recipes", "semraft.report.report"]
)
def test_light_modules_do_not_import_torch(module: str) -> None:
    """`semraft --help` must answer within a second, and importing torch takes longer."""
    assert run_python(f"import sys, {module}; print('torch' in sys.modules)").strip() == "False"


def test_optional_packages_are_not_imported() -> None:
    """Each of these packages takes a second to import and may not be installed."""
    modules = "semraft.cli.main, semraft.models.raft, semraft.training.loop"
    optional = run_python(f"import sys, {modules}; print({{'triton', 'clearml', 'ray'}} & {{*sys.modules}})")
    assert optional.strip() == "set()"
