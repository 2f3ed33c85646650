"""A pytest plugin that chooses the tests of each tier, and shortens the wait for the first test."""

import gc
import re
from collections.abc import Generator
from functools import cache
from pathlib import Path
from unittest import mock

import pytest

QUICK = "not extended and not slow"
"""The markers that select the quick tests."""
TESTS = Path(__file__).parent
CORE = (
    # These two come first, so that one worker compiles the kernels of training and one those of the geometry.
    "e2e/test_training.py",
    "unit/inference/test_api.py",
    "unit/config",
    "unit/results/analysis",
    "unit/results/report",
    "e2e/test_studies.py",
    "unit/studies",
    "unit/losses",
    "unit/training",
    "parity",
    "golden/test_surface.py",
    "unit/data/datasets/test_kitti.py",
    "unit/data/datasets/test_viper.py",
    "unit/data/files/test_formats.py",
    "unit/data/test_augment.py",
    "unit/evaluation/test_evaluate.py",
    "unit/models/test_correlation.py",
    "unit/models/test_raft.py",
    "unit/ops/test_warp.py",
    "unit/test_metrics.py",
    # Each other part has one file.
    "unit/data/describe/test_folder.py",
    "unit/evaluation/export/test_submission_record.py",
    "unit/data/objects/test_conversion.py",
    "unit/plugins/test_activation.py",
    "unit/results/diagnosis/test_diagnose.py",
    "unit/inference/writers/test_outputs.py",
)
"""The paths whose quick tests `python -m tests` runs by default, in this order."""
RELEASES = TESTS / "releases"
"""All of these tests are extended, because they continue the runs of every release."""
MARK_OF_FILE = re.compile(rb"(?m)^pytestmark = [^#\n]*\bpytest\.mark\.(extended|slow)\b")


def runs_only_core(config: pytest.Config) -> bool:
    """Return whether the quick tests were requested without a path."""
    return config.getoption("markexpr") == QUICK and not config.getoption("file_or_dir")


@cache
def place_in(paths: tuple[str, ...], file: Path) -> int | None:
    """Return the index of the path that holds a test file, or None."""
    return next((index for index, path in enumerate(paths) if file.is_relative_to(TESTS / path)), None)


def pytest_configure(config: pytest.Config) -> None:
    """Keep hypothesis from parsing all of semraft for constants, unless `make test-all` asks for variety.

    That takes seconds, and would make the examples depend on the modules that other tests have imported.
    """
    if not config.getoption("hypothesis_profile"):
        name = "hypothesis.internal.conjecture.providers.is_local_module_file"
        patch = mock.patch(name, return_value=False, create=True)
        patch.start()
        config.add_cleanup(patch.stop)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file for the quick tests if it has none. None leaves the decision to pytest."""
    if config.getoption("markexpr") != QUICK or not collection_path.match("test_*.py"):
        return None
    if runs_only_core(config) and place_in(CORE, collection_path) is None:
        return True
    is_marked = collection_path.parent == RELEASES or MARK_OF_FILE.search(collection_path.read_bytes())
    return True if is_marked else None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let every second worker begin with the last file, so that each finds half of the files compiled."""
    report = yield
    worker = getattr(collector.config, "workerinput", {}).get("workerid", "gw0")
    if isinstance(collector, pytest.Directory) and int(worker.removeprefix("gw")) % 2:
        report.result.reverse()
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: item.path.parts)  # xdist needs one order in all workers.
    if runs_only_core(config):
        items.sort(key=lambda item: place_in(CORE, item.path))
    for item in items:
        if item.path.is_relative_to(RELEASES):
            item.add_marker("extended")


def pytest_collection_finish() -> None:
    gc.freeze()  # Each full garbage collection would scan the modules and the tests for a second.


def pytest_unconfigure() -> None:
    gc.unfreeze()  # Triton would list its frozen objects as leaks.
