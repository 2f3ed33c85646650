"""Packages import each other in one direction only, and the lightweight modules do not import torch."""

import ast
import re
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import semraft
from tests.documented import shown_names, value_of
from tests.manual import ROOT
from tests.systems import run_python

SOURCE = Path(semraft.__file__).parent
MODULES = {
    ".".join(file.relative_to(SOURCE.parent).with_suffix("").parts).removesuffix(".__init__"): file
    for file in sorted(SOURCE.rglob("*.py"))
}
LAYERS = [
    ["system"],
    ["storage"],
    ["sample", "distributed"],
    ["config"],
    ["ops"],
    ["metrics"],
    ["runs"],
    ["data", "models", "losses"],
    ["runtime", "plugins"],
    ["loading", "datasets"],
    ["inference", "results"],
    ["evaluation"],
    ["training"],
    ["studies"],
    ["cli"],
]
"""From bottom to top. A package imports from lower layers only, and never from its own layer."""
ABOVE_THE_LIBRARY = {"cli", "studies", "training", "evaluation", "inference", "results"}
OF_RESEARCH = {"studies", "training", "evaluation", "results"}
WAYS_INTO_INFERENCE = {
    "cli": {"predict_files", "job_options", "arguments", "calibrate", "label_frames", "drive_targets"},
    "evaluation": {"samples", "network_objects", "api", "requests", "revision"},
    "training": {"drive_targets", "job_options", "arguments"},
}
"""The modules of `inference` that each other package may import. All lie at the top of that folder."""
INNER_ORDER = [
    ["ops.kernels", "ops"],
    ["results.diagnosis", "results.analysis", "results.report"],
    ["studies", "studies.built_in"],
]
"""The parts of the larger packages, from bottom to top."""
READS_FILES_ONLY = {
    "results.analysis": {"results", "config", "metrics", "runs", "storage"},
    "results.report": {"results", "config", "data", "metrics", "ops", "runs", "storage"},
}
"""Packages that may not import the code that trains or evaluates."""
TEXT_OF_COMMANDS = (
    "semraft.cli",
    *("semraft.config.recipes", "semraft.studies.built_in"),  # The listings of recipes and studies.
    *("semraft.data.describe", "semraft.data.labels.label_images"),
    *(
        "semraft.results.diagnosis",
        "semraft.results.analysis.caveats",
        "semraft.results.report.diagnosis_section",
    ),
    "semraft.evaluation.evaluate_command",
    "semraft.evaluation.score_table",
    "semraft.studies.exit_with_parent",
)
"""Modules whose texts are the output of a command, so that they may name its options."""
WRITES_RESULTS = ("score_files.py", "session.py", "runner.py", "progress.py", "progress_bar.py", "job.py")
"""Files that print scores to standard output, or a command to a log."""
FLAG = re.compile(r"(?<![\w-])--(?!shm-size|ipc|gpus|nodes|ntasks)([a-z]|$)")
"""An option that is not one of Docker or SLURM, or the dashes before a formatted name."""

OF_ONE_SYSTEM = re.compile(
    r"\b(import|from) (fcntl|msvcrt|resource|ctypes|shlex|multiprocessing|filelock|psutil|pwd|termios)\b"
    r"|\b(sys\.platform|os\.name|platform\.(system|uname|libc_ver|mac_ver|win32_ver)|IS_LINUX|IS_WINDOWS)\b"
    r"|\bfrom (sys|os) import|\bhasattr\((os|signal)\b"
    r"|\bos\.(kill|killpg|fork|getsid|setsid|getuid|sysconf|sched_\w+|link|replace|rename)\b"
    r"|\bsignal\.SIG(KILL|CHLD|HUP|BREAK|USR\d)\b|\b(pass_fds|preexec_fn|start_new_session|creationflags)="
)
"""Checks of the platform, and the calls that exist or behave differently on one of them."""


def package_of(module: str) -> str:
    return module.removeprefix("semraft.").split(".")[0]


def part_of(module: str) -> str:
    """Return the entry of INNER_ORDER that a module belongs to, or else its package."""
    part = ".".join(module.split(".")[1:3])
    return part if any(part in parts for parts in INNER_ORDER) else package_of(module)


@cache
def imports_of(file: Path) -> set[str]:
    """Return the semraft modules that a file imports, at the top or inside a function."""
    names = set()
    for node in ast.walk(ast.parse(file.read_text("utf-8"))):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{file}: relative import"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                names.add(submodule if submodule in MODULES else node.module)
    return {name for name in names if name.startswith("semraft.")}


def forbidden_imports(module: str) -> set[str]:
    """Return the imports of a module that do not go down, or that use the path of an earlier release."""
    package = package_of(module)
    layer = next(index for index, packages in enumerate(LAYERS) if package in packages)
    below = {name for packages in LAYERS[:layer] for name in packages} | {package}
    allowed = READS_FILES_ONLY.get(part_of(module), below) | {"system"}
    imported = imports_of(MODULES[module])
    return {name for name in imported if name not in MODULES or package_of(name) not in allowed}


def test_imports_go_down() -> None:
    modules = MODULES.keys() - {"semraft", "semraft.__main__"}
    found = {(module, name) for module in modules for name in forbidden_imports(module)}
    assert found == set()


def test_the_two_products_share_only_the_library_and_a_few_ways_into_inference() -> None:
    for module in MODULES.keys() - {"semraft", "semraft.__main__"}:
        package = package_of(module)
        imported = {name for name in imports_of(MODULES[module]) if package_of(name) != package}
        packages = set(map(package_of, imported))
        if package not in ABOVE_THE_LIBRARY:
            assert not packages & ABOVE_THE_LIBRARY, module
        if package == "inference":
            assert not packages & OF_RESEARCH, module
        ways = {f"semraft.inference.{name}" for name in WAYS_INTO_INFERENCE.get(package, ())}
        assert {name for name in imported if package_of(name) == "inference"} <= ways, module
    # Imports are transitive, so the training loop needs a check of its own.
    assert "inference" not in packages_reached_from("semraft.training.loop")


def packages_reached_from(module: str) -> set[str]:
    """Return the packages that a module imports, however indirectly."""
    reached = {module}
    while more := {name for known in reached for name in imports_of(MODULES[known])} - reached:
        reached |= more
    return set(map(package_of, reached))


@pytest.mark.parametrize("parts", INNER_ORDER, ids=lambda parts: package_of(parts[0]))
def test_imports_go_down_inside_a_package(parts: list[str]) -> None:
    for module, file in MODULES.items():
        if part_of(module) in parts:
            above = parts[parts.index(part_of(module)) + 1 :]
            assert [name for name in imports_of(file) if part_of(name) in above] == [], module


def test_every_package_has_a_docstring() -> None:
    files = SOURCE.rglob("__init__.py")
    assert [file for file in files if not ast.get_docstring(ast.parse(file.read_text("utf-8")))] == []


def test_the_design_lists_the_packages_in_their_order() -> None:
    page = (ROOT / "docs" / "design.md").read_text("utf-8")
    listed = re.findall(r"(?m)^\| `(\w+)(?:\.py)?` \|", page)
    assert listed == [package for layer in reversed(LAYERS) for package in layer]


def test_no_internal_class_has_a_public_name() -> None:
    public = {path.rpartition(".")[2]: value_of(path) for path in shown_names()}
    namesakes = [
        f"{module}.{name}"
        for module, file in MODULES.items()
        for name in re.findall(r"(?m)^ *class (\w+)[(:]", file.read_text("utf-8"))
        if name in public and getattr(public[name], "__module__", "") != module
    ]
    assert namesakes == []


def test_type_checkers_see_every_public_name_and_no_other() -> None:
    body = ast.parse(MODULES["semraft"].read_text("utf-8")).body
    blocks = {ast.unparse(node.test): node.body for node in body if isinstance(node, ast.If)}
    exported = {alias.asname: node.module for node in blocks["TYPE_CHECKING"] for alias in node.names}
    assert exported == semraft._HOMES | {"losses": "semraft", "metrics": "semraft"}
    assert "__getattr__" not in [node.name for node in body if isinstance(node, ast.FunctionDef)]


def nodes_outside(modules: tuple[str, ...], pattern: str) -> list[tuple[str, ast.AST]]:
    """Return the nodes of the other modules. Only files that match `pattern` are parsed, to save time."""
    files = (file for module, file in MODULES.items() if not module.startswith(modules))
    files = (file for file in files if re.search(pattern, file.read_text("utf-8")))
    return [(file.name, node) for file in files for node in ast.walk(ast.parse(file.read_text("utf-8")))]


@pytest.mark.extended
def test_the_library_names_no_flags() -> None:
    """Messages use `notices.option`. A whole command in backticks and the words of a command are allowed."""
    nodes = nodes_outside((*TEXT_OF_COMMANDS, "semraft.system.notices"), "--[a-z{]")
    allowed = {node.value for _, node in nodes if isinstance(node, ast.Expr)}
    allowed |= {item for _, node in nodes for item in getattr(node, "elts", [])}
    for _, node in nodes:
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(
            ("shell_command", "_run", "prefix")
        ):
            allowed.update(node.args)
    texts = [(name, node) for name, node in nodes if isinstance(node, ast.Constant) and node not in allowed]
    prose = [(name, re.sub("`semraft [^`]*`?", "", str(node.value))) for name, node in texts]
    assert [(name, text) for name, text in prose if FLAG.search(text)] == []


def test_the_library_addresses_its_caller_through_notices() -> None:
    printers = "print", "print_result", "tqdm.write", "warnings.warn"
    for name, node in nodes_outside(
        ("semraft.cli", "semraft.system.notices"), r"\bprint\w*\(|tqdm.write|\.warn\("
    ):
        if isinstance(node, ast.Call) and ast.unparse(node.func) in printers:
            assert name in WRITES_RESULTS
            assert not re.search("stderr|warn", ast.unparse(node)), name


@pytest.mark.extended
@pytest.mark.extended
def test_no_code_reads_variable_names_or_intercepts_every_attribute() -> None:
    hidden = re.compile(r"\b(locals|vars)\(\)|\b(f_locals|co_varnames|co_names)\b|def __getattribute__")
    found = [module for module, file in MODULES.items() if hidden.search(file.read_text("utf-8"))]
    # This module hashes a user's code to recognize stored results. No name decides how that code is called.
    assert found == ["semraft.models.running.user_parts"]


def test_every_progress_bar_suits_a_log_file() -> None:
    bars = re.compile(r"\b(tqdm|trange)\(|\(tqdm,")
    assert [module for module, file in MODULES.items() if bars.search(file.read_text("utf-8"))] == []


def test_only_the_system_package_knows_the_system() -> None:
    found = {
        (module, match[0])
        for module, file in MODULES.items()
        if package_of(module) != "system"
        for match in OF_ONE_SYSTEM.finditer(file.read_text(encoding="utf-8"))
    }
    assert found == set()


def test_there_is_no_import_cycle() -> None:
    graph = {module: imports_of(file) for module, file in MODULES.items()}
    assert set(TopologicalSorter(graph).static_order()) == MODULES.keys()


def test_training_does_not_import_what_reads_its_files() -> None:
    for module, file in MODULES.items():
        if package_of(module) == "training":
            assert not set(map(part_of, imports_of(file))) & READS_FILES_ONLY.keys(), module


def test_the_step_imports_nothing_that_observes_it() -> None:
    observers = ("semraft.training.monitor", "semraft.results.diagnosis", "semraft.runs")
    assert [name for name in imports_of(MODULES["semraft.training.step"]) if name.startswith(observers)] == []


@pytest.mark.extended
@pytest.mark.parametrize(
    "module", ["semraft", "semraft.cli.main", "semraft.config.recipes", "semraft.results.report.report"]
)
def test_light_modules_do_not_import_torch(module: str) -> None:
    """`semraft --help` must answer within a second, and importing torch takes longer."""
    assert run_python(f"import sys, {module}; print('torch' in sys.modules)").strip() == "False"


def test_no_other_file_imports_a_test_module() -> None:
    """What several test modules share belongs in a module without tests."""
    for file in (ROOT / "tests").rglob("*.py"):
        imported = re.findall(r"(?m)^ *(?:from|import) tests\b.*\b(test_\w+)", file.read_text("utf-8"))
        assert set(imported) <= {file.stem}, file
