"""A pytest plugin that sorts whole files into their tiers, and shortens the wait for the first test."""

import gc
import re
from collections.abc import Generator
from pathlib import Path
from unittest import mock

import pytest

QUICK = "not extended and not slow"
"""The markers that select the quick tests."""
RELEASES = Path(__file__).with_name("releases")
"""All of these tests are extended, because they unpack and run the old releases."""
MARK_OF_FILE = re.compile(rb"(?m)^pytestmark = [^#\n]*\bpytest\.mark\.(extended|slow)\b")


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
    for item in items:
        if item.path.is_relative_to(RELEASES):
            item.add_marker("extended")


def pytest_collection_finish() -> None:
    gc.freeze()  # Each full garbage collection would scan the modules and the tests for a second.
