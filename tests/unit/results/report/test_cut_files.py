"""A file of a study that is cut off is named, and costs only what it holds."""

import json
import os
import shutil

import pytest

from semraft.results.report.report import write_report
from semraft.results.report.viewer import Pages
from semraft.runs.study_layout import parse_run_name, run_name
from tests.unit.results.analysis.fake_runs import make_study
from tests.unit.results.analysis.page import Page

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
    for shown in (page, text):
        assert f"{name} is cut off" in shown
        assert "v1-seed0" in shown
        assert "study is unfinished" not in shown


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
