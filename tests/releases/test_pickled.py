"""The pickles of the manual's dataclasses keep their content, and datasets and networks still work."""

import json
import pickle
from pathlib import Path

import pytest

import semraft
from tests.releases.archives import unpack
from tests.releases.outline import differences, flow_grid, made_up_images, outline, sample_means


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


def test_the_pickles_of_the_manual_need_no_conversion(tmp_path, monkeypatch):
    unpack("0.19.0-pickles", tmp_path)
    monkeypatch.chdir(tmp_path)
    files = sorted(Path("pickles").glob("*.pickle"))
    assert len(files) == 25
    for file in files:
        assert_same_content(file, pickle.load)
