"""A study renders its large scenes once, and its runs read exactly the samples that they would render."""

import shutil
from dataclasses import fields, replace
from types import SimpleNamespace

import numpy as np
import pytest

from semraft.cli.main import run
from semraft.config import changed
from semraft.config.recipes import RECIPES
from semraft.data import stored_scenes
from semraft.data.loader import training_sample
from semraft.data.synthetic.world import world_dataset
from semraft.studies import Study, runner, scenes
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.preview import find_stages
from semraft.studies.runner import Execution, run_study
from semraft.system.notices import SemraftWarning
from semraft.training import loop, run_data
from semraft.training.request import RunRequest

pytestmark = pytest.mark.extended

BASE = changed(
    RECIPES["world-base"].config,
    data={"crop": (64, 64), "validation_pairs": 1, "workers": 0, "world": {"size": (72, 80), "scenes": 3}},
    optim={"steps": 2, "batch": 2},
    num_updates=1,
    validation_updates=1,
    device="cpu",
)
STUDY = Study(name="mine", about="scenes", variants={"base": BASE}, base="base", seeds=(0,))


@pytest.fixture(autouse=True)
def rendered(monkeypatch):
    """Let every set count as large, and return the number of each scene that is rendered at its full size."""

    def scene(seed, number, size, *arguments, render=world_dataset.scene, **options):
        numbers.extend([] if size == scenes.WARM_UP_SIZE else [number])
        return render(seed, number, size, *arguments, **options)

    numbers = []
    monkeypatch.setattr(scenes, "SMALL_SET_MB", 0)
    monkeypatch.setattr(world_dataset, "scene", scene)
    return numbers


def plan(folder, study=STUDY):
    return scenes.plan_rendering(find_stages(study, folder, study.variants))


def assert_same_samples(folder):
    stored, weights = run_data.training_data(BASE.data, scenes=folder / "scenes")
    plain, _ = run_data.training_data(BASE.data)
    assert stored[0].pairs == plain[0].pairs
    samples = [(stored[0][0], plain[0][0])]
    for number in range(3):
        samples.append(
            [training_sample(number, 0, sets, weights, BASE.data).sample for sets in (stored, plain)]
        )
    for found, expected in samples:
        for field in fields(expected):
            np.testing.assert_array_equal(
                getattr(found, field.name), getattr(expected, field.name), strict=True
            )


@pytest.mark.slow
def test_another_seed_renders_nothing_and_gets_the_same_samples(tmp_path, rendered):
    rendering = plan(tmp_path)
    scenes.render_scenes(rendering)
    sizes = [file.stat().st_size for file in tmp_path.rglob("*.pack")]
    assert len(sizes) == 3 * (3 + 2)
    assert sum(sizes) == pytest.approx(rendering.disk_bytes, rel=scenes.DISK_MARGIN - 1)
    assert_same_samples(tmp_path)
    rendered.clear()
    (tmp_path / "study.json").write_text("{}", "utf-8")
    loop.train(RunRequest(replace(BASE, seed=1), tmp_path / "runs" / "base-seed1"))
    assert rendered == []


def test_an_interruption_loses_only_the_unfinished_scene(tmp_path):
    scenes.render_scenes(plan(tmp_path))
    unfinished = min(tmp_path.rglob("train/*.flow.pack"))
    unfinished.unlink()
    (missing,) = plan(tmp_path).scenes
    assert unfinished.name.startswith(missing.pair.id.removeprefix("train/"))


def test_a_corrupt_scene_is_rendered_again(tmp_path):
    scenes.render_scenes(plan(tmp_path))
    for file in tmp_path.rglob("*.image2.pack"):
        file.write_bytes(b"corrupt")
    with pytest.warns(SemraftWarning, match="cannot be read"):
        assert_same_samples(tmp_path)


def test_other_settings_or_another_renderer_get_new_scenes(tmp_path, monkeypatch):
    scenes.render_scenes(plan(tmp_path))
    for world, count in (({"scenes": 2}, 0), ({"interval_s": 0.2}, 5)):
        other = replace(STUDY, variants={"base": changed(BASE, data={"world": world})})
        assert len(plan(tmp_path, other).scenes) == count
    monkeypatch.setattr(stored_scenes, "digest_imports", lambda _: "01234567")
    assert len(plan(tmp_path).scenes) == 5


def test_a_study_keeps_only_its_own_scenes(tmp_path, monkeypatch):
    def run_with(interval_s, *options):
        monkeypatch.setitem(STUDIES, "mine", STUDY)
        command = ["study", "run", "mine", "--out", str(tmp_path), "--data.world.interval-s", interval_s]
        assert run([*command, *options]) == 0
        return {folder.name for folder in (tmp_path / "scenes").iterdir()}

    monkeypatch.setattr(runner, "run_jobs", lambda *_: {})
    unused, used = run_with("0.1"), run_with("0.2")
    assert len(used) == 1
    assert used != unused
    job, *_ = runner.jobs_of(STUDY, tmp_path)
    job.run.mkdir(parents=True)
    shutil.copy(job.config, job.run / "config.json")
    assert run_with("0.1", "--overwrite") == unused
    assert {folder.name for folder in tmp_path.glob(".semraft-earlier/*/scenes/*")} == used


def test_a_small_set_and_a_short_study_store_nothing(tmp_path, monkeypatch):
    short = replace(STUDY, variants={"base": changed(BASE, optim={"steps": 1})})
    assert plan(tmp_path, short).scenes == []
    monkeypatch.setattr(scenes, "SMALL_SET_MB", 1)
    assert plan(tmp_path).scenes == []


def test_a_study_without_the_disk_space_writes_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=10**9, free=1000))
    with pytest.raises(ValueError, match=r"5 rendered scenes need .* kB"):
        run_study(STUDY, tmp_path / "study", Execution())
    assert not (tmp_path / "study").exists()
