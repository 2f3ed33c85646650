"""Loader workers that are spawned, as on macOS and Windows, and therefore receive everything by pickling."""

import functools
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import ModuleType

import pytest

from semraft.config import AugmentConfig, DataConfig, OptimConfig, WorldConfig
from semraft.data import open_dataset
from semraft.data.files import packed
from semraft.data.hidden_truth import hide_truth
from semraft.data.loader import training_batches
from semraft.data.sample_cache import keep_in_memory
from semraft.data.subsets import limit_pairs
from semraft.data.synthetic.world.export import synthesize
from semraft.sample import FlowDataset
from semraft.system.notices import SemraftWarning
from tests.patience import PATIENCE_S
from tests.preloaded import start_python, wait_for_exit
from tests.systems import needs_signals
from tests.unit.data.memory_dataset import assert_same

CONFIG = DataConfig(crop=(64, 72), workers=0, augment=AugmentConfig(eraser_size_px=(3, 6)))
OPTIM = OptimConfig(steps=3, batch=2)


@pytest.fixture
def spawned() -> Iterator[None]:
    before = multiprocessing.get_start_method()
    multiprocessing.set_start_method("spawn", force=True)
    yield
    multiprocessing.set_start_method(before, force=True)


@pytest.mark.slow
def test_every_kind_of_data_set_goes_to_a_spawned_worker(tmp_path: Path, spawned: None) -> None:
    """Spawned workers must pickle the dataset, so they fail on closures that forked workers accept."""
    root, world = tmp_path / "viper", WorldConfig(size=(64, 72), scenes=3)
    synthesize(root, "viper", train=2, val=1, size=(70, 90), seed=4, progress=False)
    packed.pack(functools.partial(viper, root), root, tmp_path / "pack", ("train",))
    datasets = [
        hide_truth(keep_in_memory(open_dataset("world", None, "train", world), 100.0), "static", 1.0, 0),
        hide_truth(viper(root), "all", 0.5, 0),
        limit_pairs(viper(tmp_path / "pack"), 1, 0),
    ]
    alone = list(training_batches(datasets, [1.0, 1.0, 1.0], CONFIG, 42, OPTIM))
    together = training_batches(datasets, [1.0, 1.0, 1.0], replace(CONFIG, workers=1), 42, OPTIM)
    for one, other in zip(alone, together, strict=True):
        assert_same(one, other)


def viper(root: Path, split: str = "train") -> FlowDataset:
    return open_dataset("viper", root, split, WorldConfig())


SCRIPT = """
import multiprocessing, sys, threading
from dataclasses import replace
import semraft
from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.loader import training_batches
from semraft.plugins.registry import use_plugins
from tests.unit.data.test_spawned_workers import CONFIG, OPTIM, assert_same

multiprocessing.set_start_method("spawn", force=True)
with open("starts", "a") as file:
    file.write("x")
WORLD = open_dataset("world", None, "train", WorldConfig(size=(64, 72), scenes=3))


class Inverted:
    def __call__(self, pair):
        sample = WORLD.read(pair)
        return replace(sample, image1=255 - sample.image1)


def mine(root, split):
    lock = threading.Lock()  # It cannot be pickled, so the worker must open the dataset again.
    return replace(WORLD, read=lambda pair: lock and Inverted()(pair), read_window=None)


DATASETS = {"mine": mine}
with use_plugins([sys.modules[__name__]]):
    datasets = [open_dataset("mine", None, "train", WorldConfig())]
datasets.append(replace(WORLD, read=Inverted(), read_window=None))
alone = list(training_batches(datasets, [1.0, 1.0], CONFIG, 42, OPTIM))
together = training_batches(datasets, [1.0, 1.0], replace(CONFIG, workers=1), 42, OPTIM)
for one, other in zip(alone, together, strict=True):
    assert len(multiprocessing.active_children()) == 1 or one is alone[-1]
    assert_same(one, other)
"""


@pytest.mark.extended
def test_a_script_without_a_guard_runs_once_and_gets_the_same_batches(tmp_path: Path, monkeypatch) -> None:
    script, log = tmp_path / "script.py", tmp_path / "output.txt"
    script.write_text(SCRIPT, encoding="utf-8")
    variables = {"PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    monkeypatch.chdir(tmp_path)
    process = start_python([str(script)], log, variables)
    assert wait_for_exit(process) == 0, log.read_text("utf-8", errors="replace")
    assert (tmp_path / "starts").read_text(encoding="utf-8") == "x"


@pytest.mark.slow
def test_code_without_a_file_runs_once_and_gets_the_same_batches(tmp_path: Path) -> None:
    """This is how a notebook runs."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    command = [sys.executable, "-c", SCRIPT]
    subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=PATIENCE_S)
    assert (tmp_path / "starts").read_text(encoding="utf-8") == "x"


def small_world() -> FlowDataset:
    return open_dataset("world", None, "train", WorldConfig(size=(64, 72), scenes=3))


def test_a_dataset_that_cannot_be_sent_is_loaded_without_workers(spawned: None) -> None:
    world, lock = small_world(), threading.Lock()
    locked = replace(world, read=lambda pair: lock and world.read(pair), read_window=None)
    with pytest.warns(SemraftWarning, match="without workers.*lock"):
        batches = training_batches([locked], [1.0], replace(CONFIG, workers=1), 42, OPTIM)
    assert_same(next(batches), next(training_batches([locked], [1.0], CONFIG, 42, OPTIM)))


@pytest.mark.extended
def test_a_module_that_trains_when_it_is_imported_gets_no_workers(tmp_path, spawned, monkeypatch) -> None:
    code = "from semraft.training.loop import train\ntrain(None)\n"
    (tmp_path / "trains_at_once.py").write_text(code, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    module = ModuleType("trains_at_once")
    vars(module)["world"] = small_world()
    exec("def read(pair): return world.read(pair)", vars(module))
    monkeypatch.setitem(sys.modules, module.__name__, module)
    dataset = replace(small_world(), read=module.read)
    with pytest.warns(SemraftWarning, match="without workers.*starts the training when it is imported"):
        batches = list(training_batches([dataset], [1.0], replace(CONFIG, workers=1), 42, OPTIM))
    for one, other in zip(batches, training_batches([dataset], [1.0], CONFIG, 42, OPTIM), strict=True):
        assert_same(one, other)


@pytest.mark.extended
@needs_signals
def test_workers_survive_a_stop_signal() -> None:
    """A terminal, torchrun and SLURM all send their signal to the loader workers as well."""
    dataset = small_world()
    steps = OptimConfig(steps=12, batch=2)
    batches = training_batches([dataset], [1.0], replace(CONFIG, workers=2), 42, steps)
    for _ in range(2):  # One batch from each worker shows that both have started.
        next(batches)
    workers = multiprocessing.active_children()
    assert len(workers) == 2
    for worker in workers:
        for number in (signal.SIGINT, signal.SIGTERM):
            assert worker.pid is not None
            os.kill(worker.pid, number)
    assert len(list(batches)) == 10
    for worker in workers:
        worker.join(timeout=PATIENCE_S)
    assert not any(worker.is_alive() for worker in workers)
