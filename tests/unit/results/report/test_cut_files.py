"""A file of a study that is truncated is named, and costs only what it holds."""

import json
import os
import re
import shutil

import pytest

from semraft.results.report.report import write_report
from semraft.results.report.viewer import Pages
from semraft.runs.study_layout import parse_run_name, run_name
from tests.unit.results.analysis.fake_runs import make_study
from tests.unit.results.analysis.page import Page
from tests.unit.results.diagnosis.made_runs import write_run

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    study = make_study(tmp_path_factory.mktemp("whole"), {"base": [0, 0], "v1": [-0.3, -0.3]}, scenes=6)
    (study / "runs/v1-seed1/verdict.json").write_text('{"state": "healthy", "causes": []}', "utf-8")
    (study / "jobs").mkdir()
    (study / "jobs/study.inputs").write_text('{"command": "semraft study run made"}', "utf-8")
    return study


@pytest.mark.parametrize("inside", ["", "runs"])
@pytest.mark.parametrize(
    "name",
    [
        "study.json",
        *(
            f"runs/v1-seed1/{name}"
            for name in ("config.json", "environment.json", "verdict.json", "metrics.jsonl", "per_sample.csv")
        ),
    ],
)
def test_the_viewer_and_the_report_name_the_file_and_show_the_other_runs(whole, tmp_path, name, inside):
    study = shutil.copytree(whole, tmp_path / "study")
    os.truncate(study / name, (study / name).stat().st_size // 2 - 3)
    page = Page(Pages(study / inside).current()).text
    text = " ".join(write_report([study / inside], tmp_path / "table.md").split())
    assert f"{name} is truncated" in page.partition("Summary")[0]  # The notice stands beside the answer.
    assert "v1-seed0" in page
    assert re.search(r" v1 [12] \*?1\.70", text)
    for shown in (page, text):
        assert f"{name} is truncated" in shown
        assert "study is unfinished" not in shown


@pytest.mark.parametrize("name", ["config.json", "verdict.json", "metrics.jsonl", "fixed_pairs.jsonl"])
def test_a_runs_page_names_its_cut_file_and_no_file_of_the_user(tmp_path, name):
    lines = [{"step": step, "split": "kitti", "epe": 1.0} for step in (0, 120)]
    run = write_run(tmp_path / "run", pulses=[{"step": 120}], metrics=lines, fixed=lines)
    (run / "verdict.json").write_text('{"state": "healthy", "causes": []}', "utf-8")
    (run / "notes.txt").write_text("It was restarted after the power cut.\nFine.", "utf-8")
    (run / "mine.json").write_text("{", "utf-8")
    os.truncate(run / name, (run / name).stat().st_size - 5)
    page = Page(Pages(tmp_path).current("/run/diagnosis.html")).text
    assert re.search(rf"run.{name}:? is truncated", page)
    assert not any(word in page for word in ("notes.txt", "mine.json", str(tmp_path)))
    assert ("healthy (step 120" in page) == (name == "verdict.json")


def test_a_variant_may_have_a_title_that_is_no_file_name(whole, tmp_path):
    study = shutil.copytree(whole, tmp_path / "study")
    title = '../V1 w/o "labels": 50%2F'
    for seed in (0, 1):
        run = (study / f"runs/v1-seed{seed}").rename(study / "runs" / run_name(title, seed))
        assert parse_run_name(run) == (title, str(seed))
    described = json.loads((study / "study.json").read_text("utf-8")) | {"variants": ["base", title]}
    (study / "study.json").write_text(json.dumps(described), "utf-8")
    write_report([study], tmp_path / "page.html")
    numbers = json.loads((study / "summary.json").read_text("utf-8"))
    assert (list(numbers["variants"].values()), numbers["missing"]) == ([[0, 1], [0, 1]], [])
    assert 'V1 w/o "labels": 50%2F' in list(numbers["variants"])[1]
