"""A run keeps only the scenes that it reads again, within one budget."""

import dataclasses
import os
import weakref
from functools import partial

import pytest

from semraft.config import OptimConfig
from semraft.data import loader
from semraft.data.sample_cache import _size_mb
from tests.unit.data.memory_dataset import CONFIG, assert_same, make_dataset, read

pytestmark = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")


@pytest.mark.parametrize(("steps", "most_kept"), [(7, 0), (9, 2), (20, 7)])
def test_a_scene_is_rendered_once_and_kept_only_until_its_last_read(steps, most_kept):
    rendered = []

    def render(pair):
        sample = read(pair)
        rendered.append(weakref.ref(sample.flow))
        return sample

    world = dataclasses.replace(make_dataset("world"), read=render)
    optim = OptimConfig(steps=steps, batch=1)
    uncached = loader.training_batches(
        [dataclasses.replace(world, name="a", read=read)], [1], CONFIG, 0, optim
    )
    kept = []
    for batch in loader.training_batches([world], [1], CONFIG, 0, optim):
        assert_same(batch, next(uncached))
        kept.append(sum(flow() is not None for flow in rendered))
    assert (len(rendered), max(kept), kept[-1]) == (7, most_kept, 0)


def read_and_log(folder, pair):
    with (folder / str(os.getpid())).open("a", encoding="utf-8") as log:
        print(pair.id, file=log)
    return read(pair)


@pytest.mark.extended
@pytest.mark.parametrize(("budget_scenes", "reads"), [(3.9, 3), (4.1, 1)])
def test_all_workers_of_all_processes_share_one_budget(tmp_path, monkeypatch, budget_scenes, reads):
    world = make_dataset("world", length=1)
    monkeypatch.setattr(loader, "WORLD_MEMORY_MB", budget_scenes * _size_mb(world[0]))
    world = dataclasses.replace(world, read=partial(read_and_log, tmp_path))
    config = dataclasses.replace(CONFIG, workers=2)
    list(loader.training_batches([world], [1], config, 0, OptimConfig(steps=6, batch=2), processes=2))
    assert [len(log.read_text("utf-8").split()) for log in tmp_path.iterdir()] == [reads, reads]
