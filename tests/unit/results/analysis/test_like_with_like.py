"""Every comparison is between like things, and the answer names what it leaves out."""

import json
import re
from dataclasses import replace

import numpy as np
import pytest

from semraft.config import changed
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.initial import scored_starts
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.summary import compare
from semraft.results.report.pair_pictures import pair_pictures
from semraft.results.report.report import write_page
from semraft.results.report.tables import tables
from semraft.runs.scores import zero_flow_name
from semraft.runs.study_layout import STUDY
from tests.unit.results.analysis.fake_runs import (
    IDS,
    SPLIT,
    make_config,
    make_pair,
    make_run,
    make_study,
    rewrite,
)
from tests.unit.results.analysis.fake_studies import plant
from tests.unit.results.summaries import finished_runs, summarize_study


@pytest.fixture
def two_runs(tmp_path):
    return finished_runs(make_study(tmp_path, {"base": [0], "other": [-0.3]}, scenes=2))


def test_a_region_with_other_pixels_is_not_compared(two_runs):
    runs = [
        rewrite(run, SPLIT, valid_boundary=pixels, epe_boundary=3000 / pixels)
        for run, pixels in zip(two_runs, (500, 800), strict=True)
    ]
    numbers = compare(runs, {}, "base")
    compared = {entry["metric"] for entry in numbers["comparisons"]}
    best = {metric for row in tables(numbers)[0].rows for metric in row.best}
    assert "epe_moving" in compared & best
    assert "epe_boundary" not in compared | best
    assert any("boundary" in text for text in warning_texts(numbers))


def test_nothing_is_compared_on_other_ground_truth(two_runs):
    runs = [rewrite(run, SPLIT, **{zero_flow_name("epe"): 5 + n}) for n, run in enumerate(two_runs)]
    assert compare(runs, {}, "base")["comparisons"] == []


@pytest.mark.extended
def test_an_unpaired_run_is_not_compared_with_its_control(tmp_path):
    runs = finished_runs(plant(tmp_path, None, base=0.0, v1=-0.3, control=0.0))
    runs[-1].environment["fingerprints"]["first_batches"] = "other"
    (test,) = compare(runs, {}, "base")["controls"]
    assert (test["seeds"], test["claim"]) == (2, "undecided")


@pytest.mark.parametrize("others", [{}, {"census": [-0.3]}])
def test_the_answer_names_a_variant_whose_flow_is_not_finite(others, tmp_path):
    *runs, last = finished_runs(make_study(tmp_path, {"base": [0], **others, "v1": [0]}, scenes=2))
    numbers = compare([*runs, rewrite(last, SPLIT, epe=None, non_finite=7)], {}, "base")
    assert '"v1" diverged from step 400' in numbers["verdict"]["headline"]


def test_the_runs_of_two_studies_keep_their_own_starts(tmp_path):
    runs, scored = [], []
    for name, epe in (("one", 1.0), ("two", 3.0)):
        study = tmp_path / name
        weights = study / "start/runs/base-seed0/checkpoints/last.pt"
        config = changed(make_config(name), model={"weights": str(weights)})
        runs.append(load_run(make_run(study / "runs" / f"{name}-seed0", config=config)))
        make_run(study / "initial/runs/base-seed0", epe=epe, steps=(), validated=(0,), config=config)
        scored += scored_starts(study)
    moved = replace(runs[1], config=runs[1].config | {"model.weights": f"moved/{weights}"})
    initial = compare([runs[0], moved], {}, "one", scored=scored)["initial"]
    assert [change["means"][0] for change in initial["changes"]] == [1, 3]
    assert [mean["metrics"]["epe"] for mean in initial["means"]] == [1, 3]


@pytest.fixture
def demo_study(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.unit.results.analysis.fake_runs.SPLIT", "viper-val")
    study = make_study(tmp_path, {"base": [0], "objects": [-0.3]}, scenes=2)
    file = study / STUDY
    file.write_text(json.dumps(json.loads(file.read_text("utf-8")) | {"name": "viper-demo"}), "utf-8")
    return study


def test_the_demo_does_not_call_its_frames_vipers(demo_study):
    answer = summarize_study(demo_study)[1]["verdict"]["headline"]
    assert "viper" not in answer
    assert '1.700 px with "objects"' in answer
    setup = summarize_study(demo_study)[1]["setup"]
    assert "pairs of generated frames" in setup


def test_the_first_screen_of_the_demo_does_not_call_its_frames_vipers(tmp_path, demo_study):
    write_page(*summarize_study(demo_study), tmp_path / "page.html")
    header = (tmp_path / "page.html").read_text("utf-8").partition("<header>")[2].partition("</header>")[0]
    text = re.sub(r"<[^>]+>", " ", header)
    assert "viper-val" not in text
    assert "Endpoint error on generated frames" in text
    assert "of generated frames" in text


@pytest.mark.parametrize("size", [(37, 53), (40, 60)])
def test_other_frames_with_the_same_ids_are_not_drawn_together(size, two_runs):
    for pair_id, file in zip(IDS, two_runs[1].pair_files[SPLIT], strict=True):
        np.savez(file, **make_pair(pair_id, size=size) | {"image1": np.zeros((*size, 3), np.uint8)})
    numbers = compare(two_runs, {}, "base")
    assert [len(pair.runs) for pair in pair_pictures(two_runs, numbers)] == [1, 1]
