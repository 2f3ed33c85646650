"""The report explains the semantic loss, compares earlier steps, and suits runs that train only heads."""

import json
import shutil

import numpy as np
import pytest

from semraft.cli.main import run as run_command
from semraft.config import ModelConfig
from semraft.results.report.report import write_report
from semraft.runs.pair_scores import write_pair_scores
from tests.unit.results.analysis.fake_runs import (
    SPLIT,
    make_config,
    make_pair,
    make_rows,
    make_scores,
    make_study,
)
from tests.unit.results.analysis.page import Page

V1 = "semantic-v1"


def write_lines(path, lines, mode="w"):
    with path.open(mode) as file:
        file.writelines(json.dumps(line) + "\n" for line in lines)


def render(study, **options):
    write_report([study], study / "report.html", **options)
    return Page((study / "report.html").read_text("utf-8"))


def lines_of(page, title):
    (chart,) = [a["data-chart"] for _, a in page.tags if a.get("aria-label") == f"{title} over step"]
    return json.loads(chart)["lines"]


@pytest.fixture
def study(tmp_path):
    """Write a study in which V1 is 0.3 px better at step 200, and 0.5 px worse at the end."""
    study = make_study(tmp_path, {"base": (0, 0, 0), V1: (0.49, 0.5, 0.51)}, scenes=10, validated=(400,))
    for run in (study / "runs").iterdir():
        gains = 0.29 + int(run.name[-1]) / 100 + np.linspace(-0.2, 0.2, 10)
        epes = 3 - gains * (V1 in run.name)
        ids = [f"s/{number:03d}" for number in range(10)]
        write_pair_scores(run, 200, make_rows(epes.tolist(), ids))
        write_pair_scores(run, 400, make_rows([3 + 0.5 * (V1 in run.name)] * 10, ids))
        write_lines(run / "metrics.jsonl", [{"step": 200, "split": SPLIT, **make_scores(epes.mean())}], "a")
    return study


@pytest.mark.extended
def test_a_step_is_judged_with_the_runs_that_failed_later_and_keeps_the_summary(study):
    render(study)
    summary = (study / "summary.json").read_text("utf-8")
    failed = study / "runs" / f"{V1}-seed1" / "metrics.jsonl"
    write_lines(
        failed,
        [line for line in map(json.loads, failed.read_text("utf-8").splitlines()) if line["step"] < 400],
    )
    page = render(study, step=200)
    answer = page.summary["verdict"]["headline"]
    assert f'On {SPLIT} at step 200, "{V1}" is better than "base" by 10.0 %' in answer
    assert "5 of 6 runs done" in answer
    assert page.summary["variants"][V1] == [0, 1, 2]
    assert "not a fair test" in page.html.partition("</header>")[0]
    assert (study / "summary.json").read_text("utf-8") == summary


@pytest.mark.extended
def test_a_later_failure_keeps_the_scores_of_an_earlier_step_and_is_named(study):
    run = study / "runs" / f"{V1}-seed0"
    write_lines(run / "health.jsonl", [{"step": 60, f"floor_{V1}": 0.2, f"value_{V1}": 0.3}])
    write_lines(run / "verdict.json", [{"state": "healthy"}])
    before = render(study, step=200)
    assert "At step 60" in " ".join(before.text.split())
    write_lines(run / "health.jsonl", [{"step": 300, f"floor_{V1}": 0.2, f"value_{V1}": 9}], "a")
    write_lines(run / "pulse.jsonl", [{"step": 300, "flow_loss": None}])
    write_lines(run / "metrics.jsonl", [{"step": 300, "split": "train", "flow_loss": None}], "a")
    write_lines(run / "skipped.jsonl", [{"step": 300, "id": "late"}])
    write_lines(run / "verdict.json", [{"state": "diverged", "first_step": 300}])
    environment = json.loads((run / "environment.json").read_bytes())
    environment["warnings"] = [*environment.get("warnings", []), "plugin mine.py has changed after step 200"]
    write_lines(run / "environment.json", [environment])
    after = render(study, step=200)
    for key, field in (("means", "metrics"), ("comparisons", "interval")):
        assert [entry[field] for entry in after.summary[key]] == [
            entry[field] for entry in before.summary[key]
        ]
    assert "At step 60" in " ".join(after.text.split())
    assert "mine.py" not in after.text
    assert f'1 of 3 seeds of "{V1}" diverged from step 300' in after.summary["verdict"]["headline"]
    assert not after.summary["means"][1]["best_in"]


def test_an_earlier_step_shows_no_images_of_the_last_step(study):
    assert "img" not in dict(render(study / "runs", step=200).tags)


def test_a_step_without_a_validation_is_rejected(study, capsys):
    assert run_command(["report", str(study), "--step", "300", "--out", str(study / "report.html")]) in (1, 2)
    assert "200, 400" in capsys.readouterr().err


@pytest.mark.extended
def test_runs_without_earlier_scores_per_pair_get_no_verdict_there(study):
    for run in (study / "runs").iterdir():
        shutil.rmtree(run / "validations")
    assert render(study, step=200).summary["verdict"]["results"][0]["reason"] == "no-scene-scores"


@pytest.mark.extended
@pytest.mark.parametrize(("value", "said"), [(0.1, "would not lower"), (1.2, "by 75")])
def test_the_semantic_loss_is_drawn_beside_its_value_on_the_ground_truth(study, value, said):
    for seed in range(3):
        measured = {f"floor_{V1}": 0.2 + seed / 10, f"value_{V1}": value}
        lines = [{"step": step, **measured} for step in (1, 60)]
        write_lines(study / "runs" / f"{V1}-seed{seed}" / "health.jsonl", lines)
    page = render(study)
    assert [line["y"] for line in lines_of(page, f"{V1} loss of {V1}")] == [[value, value], [0.3, 0.3]]
    assert said in page.text
    assert ("hardly fall" in page.text) == (value < 0.3)


@pytest.mark.extended
@pytest.mark.parametrize(("last", "said"), [(0.056, "fell by 72"), (0.19, "fell by 5")])
def test_only_a_loss_that_hardly_fell_is_said_to(study, last, said):
    """A short run evaluates the ground truth only at its first step."""
    for seed in range(3):
        run = study / "runs" / f"{V1}-seed{seed}"
        write_lines(run / "health.jsonl", [{"step": 1, f"floor_{V1}": 0.3, f"value_{V1}": 0.2}])
        lines = [{"step": step, f"value_{V1}": 0.2 if step < 10 else last} for step in range(1, 41)]
        write_lines(run / "pulse.jsonl", lines)
    text = " ".join(render(study).text.split())
    assert ("hardly fall" in text) == (last > 0.1)
    assert f"{said} %, from 0.2 to {last}. At step 1, the ground truth" in text


def test_runs_that_train_only_heads_are_judged_by_their_miou(tmp_path):
    model = ModelConfig(weights="small", heads=("segmentation", "warp-occlusion"), freeze=("flow",))
    configs = {name: make_config(name, model=model) for name in ("base", "other")}
    study = make_study(tmp_path, {"base": (0,), "other": (0,)}, configs=configs)
    covered = {"covered_precision_pct": 30, "covered_recall_pct": 20, "covered_f1_pct": 24}
    for run in (study / "runs").iterdir():
        scores = {"miou_pct": 50 if "base" in run.name else 60, "temporal_consistency_pct": 95, **covered}
        line = {"step": 400, "split": SPLIT, "valid": 0, "epe": None, "occlusion_f1_pct": 75}
        write_lines(run / "metrics.jsonl", [line | scores])
        for path in run.glob("pairs/*/*.npz"):
            still = make_pair(path.stem)
            np.savez(path, **still | {"image2": still["image1"], "valid": np.zeros_like(still["valid"])})
    page = render(study)
    (result,) = page.summary["verdict"]["results"]
    assert (result["metric"], result["difference"]) == ("miou_pct", 10)
    assert list(dict.fromkeys(a["data-metric"] for _, a in page.tags if "data-metric" in a)) == list(scores)
    assert not [a for tag, a in page.tags if tag == "img" and a["alt"].startswith(("Flow", "Error"))]
