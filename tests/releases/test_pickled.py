"""The pickles of the manual's dataclasses keep their content, and datasets and networks still work."""

import json
import pickle
from pathlib import Path

import pytest

import semraft
from semraft.storage import pickles
from tests.releases.archives import FIXTURES, unpack
from tests.releases.outline import differences, flow_grid, made_up_images, outline, sample_means

UNREADABLE = {
    "0.1.0-first": (
        *("dataset-pack-viper", "network", "recipe", "terms", "fields-Recipe", "fields-TermConfig"),
        *("fields-AugmentConfig", "fields-DataConfig", "fields-WorldConfig"),
    ),
    "0.1.0": ("dataset-viper-files", "dataset-yard-files"),
}
"""The pickles that hold replaced readers or settings. They must fail, and not give other values."""
NESTED = {"0.1.0-first": ("fields-RunConfig", "fields-Term")}
"""The records that never occur without an unreadable part."""
RELEASES = ("0.19.0", "0.20.0", "0.21.0", "0.22.0", "0.23.0")
MOVED = ("instances", "scene-options", "stream-result")
"""The pickles that name a module which has moved."""
ARCHIVES = [file.name.removesuffix(".tar.xz") for file in sorted(FIXTURES.glob("*.tar.xz"))]
WITH_PICKLES = [
    name
    for name in ARCHIVES
    if f"{name}-pickles" not in ARCHIVES and not name.endswith(("outputs", "experiments"))
]


def assert_same_content(file, load):
    expected = json.loads(file.with_suffix(".json").read_text("utf-8"))
    with file.open("rb") as stream:
        record = load(stream)
    assert differences(expected["record"], outline(record), file.stem) == []
    if "sample" in expected:
        means = sample_means(record[0])
        assert {name: means[name] for name in expected["sample"]} == pytest.approx(
            expected["sample"], rel=0.01, abs=0.01
        )
    if "flow" in expected:
        flow = semraft.predict(record, *made_up_images(), 1)
        assert flow_grid(flow) == pytest.approx(expected["flow"], rel=1e-3, abs=1e-4)


@pytest.mark.parametrize("release", RELEASES)
def test_the_manuals_pickles_need_a_conversion_only_if_their_module_has_moved(release, tmp_path, monkeypatch):
    unpack(f"{release}-pickles", tmp_path)
    monkeypatch.chdir(tmp_path)
    files = sorted(Path("pickles").glob("*.pickle"))
    assert len(files) == 25
    for file in files:
        assert_same_content(file, pickles.load if file.stem in MOVED else pickle.load)


@pytest.mark.parametrize("release", WITH_PICKLES)
def test_the_pickles_of_each_release_are_converted(release, tmp_path, monkeypatch):
    """In the pickles `fields-CLASS`, each field holds its name, which shows a value in the wrong field."""
    unpack(release, tmp_path)
    monkeypatch.chdir(tmp_path)
    files = sorted(Path("pickles").glob("*.pickle"))
    assert len(files) > 20
    for file in files:
        if file.stem in UNREADABLE.get(release, ()):
            with pytest.raises((ImportError, AttributeError, ValueError)), file.open("rb") as stream:
                pickles.load(stream)
        elif file.stem not in NESTED.get(release, ()):
            assert_same_content(file, pickles.load)
