"""Fixtures for all tests, and the hooks that report a test run's progress."""

import os
import re
import signal
import sys
import warnings
from collections.abc import Callable, Iterator
from copy import deepcopy
from functools import cache, lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jaxtyping
import numpy as np
import pytest
from hypothesis import settings

from tests import collection, shape_checks  # noqa: F401 (jaxtyping looks it up by name.)
from tests.accelerators import hiding_accelerators
from tests.progress import Progress
from tests.tiers import IS_THOROUGH

if TYPE_CHECKING:  # The workers of xdist would wait while their controller imports torch or semraft.
    import torch

# Use the same examples in every run, so that a failure repeats on any machine. `make test-all` samples other
# examples.
settings.register_profile("repeatable", derandomize=True)
settings.load_profile("repeatable")

# Hugging Face's client reads this on import, which is too early for a fixture.
os.environ.setdefault("HF_HUB_OFFLINE", "1")

TRAINS = re.compile(r"/(training|studies|e2e)/|::test_train_|test_compared_runs")
"""Matches the ids of the tests that train through the library."""
KEPT_SCENES = 128


def pytest_itemcollected(item: pytest.Item) -> None:
    """Let fixtures of a wider scope than `notices_of_training` train too."""
    if TRAINS.search(item.nodeid):
        item.add_marker(pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--update-golden", action="store_true", help="rewrite the golden files")
    parser.addoption("--file-times", action="store_true", help="print each file's time after a parallel run")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(collection)
    if config.getoption("numprocesses", None):
        config.pluginmanager.register(Progress(config))


def pytest_deselected(items: list[pytest.Item]) -> None:
    """Count a worker's deselected tests, for the `Progress` plugin in the controller process."""
    output = getattr(items[0].config, "workeroutput", None) if items else None
    if output is not None:
        output["deselected"] = output.get("deselected", 0) + len(items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Check shapes in the quick tests. The longer ones repeat the same calls, at a quarter of their time."""
    is_long = any(marker.name in ("extended", "slow") for marker in item.iter_markers())
    jaxtyping.config.update("jaxtyping_disable", is_long and not IS_THOROUGH)


def read_torch_settings() -> dict[str, object]:
    import torch

    return {
        "TF32 in convolutions": torch.backends.cudnn.allow_tf32,
        "TF32 in products": torch.backends.cuda.matmul.allow_tf32,
        "benchmark mode": torch.backends.cudnn.benchmark,
        "deterministic algorithms": torch.are_deterministic_algorithms_enabled(),
        "default type": torch.get_default_dtype(),
    }


@pytest.fixture(autouse=True, scope="module")
def torch_settings_are_restored() -> Iterator[None]:
    """Fail the file that leaves a setting changed. Other files would fail only if they shared its worker."""
    before = read_torch_settings()
    yield
    assert read_torch_settings() == before


@pytest.fixture(autouse=True, scope="module")
def sigterm_is_restored() -> Iterator[None]:
    """Undo the handler of a script's `main`. Training would leave SIGTERM to it in all later files."""
    before = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, before)


@pytest.fixture(autouse=True)
def notices_are_issued_again():
    """Forget the notices of earlier tests, whose files may have had the same relative paths."""
    from semraft.storage.table_rows import notify_once

    notify_once.cache_clear()


@pytest.fixture(autouse=True, scope="session")
def no_downloads(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep tests from downloading the public weights and from using the user's cache of them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SEMRAFT_WEIGHTS_URL", tmp_path_factory.mktemp("empty-mirror").as_uri())
        patch.setenv("TORCH_HOME", str(tmp_path_factory.mktemp("torch-home")))
        yield


@pytest.fixture(autouse=True, scope="session")
def no_accelerators() -> Iterator[None]:
    with hiding_accelerators():
        yield


@pytest.fixture(autouse=True, scope="session")
def no_waiting_for_the_disk() -> Iterator[None]:
    """Skip fsync, which takes milliseconds per file and matters only in a power cut. Subprocesses keep it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", os.fstat)  # It also rejects a closed file.
        yield


@pytest.fixture(autouse=True, scope="session")
def source_is_read_once() -> Iterator[None]:
    """Keep each run, prediction and score from reading all of semraft again, in search of a user's edits."""
    from semraft.storage import own_code

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(own_code, "read_sources", cache(own_code.read_sources))
        yield


@pytest.fixture(autouse=True, scope="session")
def no_notice_of_waiting() -> Iterator[None]:
    """Keep the machine's speed and its cached kernels from changing the output of a command."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("semraft.ops.kernels.compiled._CompilationNotice.is_given", True)
        patch.setattr("semraft.training.progress.run_timer.MIN_WAITING_S", float("inf"))
        yield


@pytest.fixture(autouse=True)
def notices_of_training(request: pytest.FixtureRequest) -> Iterator[None]:
    """Print the notices in tests that train, because most tiny runs cause some. Elsewhere they are errors."""
    from semraft.cli.messages import show_warning
    from semraft.system.notices import SemraftWarning

    with warnings.catch_warnings():
        if TRAINS.search(request.node.nodeid):
            warnings.simplefilter("always", SemraftWarning)
            warnings.showwarning = show_warning
        yield


@cache
def _cached_scene() -> Callable[..., Any]:
    from semraft.data.synthetic.world.driving_scene import scene

    return lru_cache(maxsize=KEPT_SCENES)(scene)


@pytest.fixture(autouse=True, scope="module")
def scenes_are_rendered_once(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let the tests that train share the world's scenes, because most of them read the same few."""

    def copy_of_scene(seed: int, index: int, size: tuple[int, int], *others: Any, **options: Any) -> Any:
        return deepcopy(_cached_scene()(seed, index, tuple(size), *others, **options))

    with pytest.MonkeyPatch.context() as patch:
        if TRAINS.search(request.node.nodeid):
            patch.setattr("semraft.data.synthetic.world.world_dataset.scene", copy_of_scene)
        yield


@pytest.fixture(autouse=True, scope="module")
def git_is_asked_once(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let the runs of a file share the commit that they record, for which git scans the whole checkout."""
    from semraft import runtime

    with pytest.MonkeyPatch.context() as patch:
        if TRAINS.search(request.node.nodeid):
            patch.setattr(runtime, "_commit", cache(runtime._commit))
        yield


@pytest.fixture
def as_command() -> Iterator[None]:
    """Make the library name options and print its notices, as it does while a command runs."""
    from semraft.cli.messages import command_messages

    with command_messages():
        yield


@pytest.fixture
def own_imports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Restore `sys.path` after a test, and forget the modules that it has imported from its folder."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    before = set(sys.modules)
    yield
    new = {name: getattr(sys.modules[name], "__spec__", None) for name in sys.modules.keys() - before}
    places = {
        name: spec.origin or [*(spec.submodule_search_locations or ())] for name, spec in new.items() if spec
    }
    for name, place in places.items():
        if tmp_path.name in str(place):
            del sys.modules[name]


@pytest.fixture
def rng() -> np.random.Generator:
    return np.random.default_rng(20230401)


@pytest.fixture
def generator() -> torch.Generator:
    import torch

    return torch.Generator().manual_seed(20230401)
