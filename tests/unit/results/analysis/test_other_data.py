"""Scoring on other data uses the same runs and statistics as the report."""

import json
import shutil

import pytest

from semraft.results.analysis.other_data import NewScores, choose_runs, compare_on
from tests.unit.results.analysis.fake_runs import SPLIT, make_run, make_study
from tests.unit.results.analysis.fake_studies import plant
from tests.unit.results.summaries import summarize_study


def add_checkpoints(folder, *names):
    for config in folder.rglob("config.json"):
        (config.parent / "checkpoints").mkdir(exist_ok=True)
        for name in names:
            (config.parent / "checkpoints" / name).touch()
    return folder


def own_scores(chosen):
    return {
        run.path: NewScores(
            run.final(SPLIT)[1],
            [{"id": pair[1], "scene": run.scenes[pair], **row} for pair, row in run.per_sample.items()],
        )
        for run in chosen.runs
    }


@pytest.mark.slow
@pytest.mark.parametrize("fields", [{}, {"against": {"both": "census"}, "metric": "fl"}])
def test_the_same_scores_give_the_statistics_of_the_report(tmp_path, fields):
    study = add_checkpoints(plant(tmp_path, 0, base=0, census=-0.1, both=-0.3, v1=-0.2, control=0), "last.pt")
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | fields), "utf-8")
    chosen = choose_runs([study])
    _, numbers = compare_on("other val", chosen, own_scores(chosen))
    assert not (study / "summary.json").exists()
    expected = summarize_study(study)[1]
    assert expected["controls"]
    for key in ("means", "comparisons", "further", "controls"):
        assert json.loads(json.dumps(numbers[key]).replace("other val", SPLIT)) == expected[key]


def test_the_weights_are_those_of_the_last_step_and_never_the_best(tmp_path):
    study = add_checkpoints(make_study(tmp_path, {"base": [0, 0, 0]}), "best.pt", "last.pt", "step-000200.pt")
    (study / "runs/base-seed1/checkpoints/step-000400.pt").touch()
    (study / "runs/base-seed2/checkpoints/last.pt").unlink()
    chosen = choose_runs([study])
    assert [file.name for file in chosen.checkpoints.values()] == ["last.pt", "step-000400.pt"]
    assert chosen.without_checkpoint == ["base-seed2"]


@pytest.mark.parametrize("part", ["", "runs"])
def test_unfinished_runs_are_named_and_left_out(tmp_path, part):
    study = make_study(tmp_path, {"base": [0, 0], "other": [0.5, 0.5]})
    shutil.rmtree(study / "runs/other-seed1")
    make_run(study / "runs/other-seed1", "other", seed=1, steps=(200,), validated=(200,))
    chosen = choose_runs([add_checkpoints(study, "last.pt") / part])
    assert [run.name for run in chosen.runs] == ["base-seed0", "base-seed1", "other-seed0"]
    assert (chosen.base, chosen.missing) == ("base", ["other-seed1"])


def test_variants_keep_their_means_without_a_run_of_the_base(tmp_path):
    study = add_checkpoints(make_study(tmp_path, {"base": [0], "a": [0.5], "b": [0.25]}), "last.pt")
    shutil.rmtree(study / "runs/base-seed0")
    chosen = choose_runs([study])
    _, numbers = compare_on("other val", chosen, own_scores(chosen))
    assert [mean["metrics"]["epe"] for mean in numbers["means"]] == [2.5, 2.25]
    assert (numbers["comparisons"], numbers["missing"]) == ([], ["base-seed0"])


def test_a_study_without_weights_is_refused(tmp_path):
    study = make_study(tmp_path, {"base": [0]})
    with pytest.raises(ValueError, match="checkpoints of base-seed0"):
        choose_runs([study])
    shutil.rmtree(study / "runs")
    with pytest.raises(ValueError, match=r"no run has finished \(base-seed0\)"):
        choose_runs([study])


@pytest.mark.parametrize("part", ["", "runs"])
def test_an_unfinished_run_that_diverged_has_broken_on_any_data(tmp_path, part):
    study = make_study(tmp_path, {"base": [0, 0], "other": [-0.5, -0.5]})
    shutil.rmtree(study / "runs/other-seed1")
    run = make_run(study / "runs/other-seed1", "other", seed=1, steps=(200,), validated=(200,))
    (run / "verdict.json").write_text('{"state": "diverged", "first_step": 250}', "utf-8")
    chosen = choose_runs([add_checkpoints(study, "last.pt") / part])
    _, numbers = compare_on("other val", chosen, own_scores(chosen))
    assert [(entry["variant"], entry["seed"]) for entry in numbers["broken"]] == [("other", 1)]
    assert [mean["best_in"] for mean in numbers["means"]] == [[], []]
    assert numbers["comparisons"][0]["run_outcomes"]["other"] == ["sound", "diverged"]
