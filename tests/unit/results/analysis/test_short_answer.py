"""The answer begins with the runs that got worse, and then states only the comparisons that are asked."""

import json

import pytest

from semraft.results.analysis.answer import answer_lines
from semraft.results.analysis.study_selection import select_folders
from semraft.results.analysis.summary import summarize_folders
from tests.property.raw_studies import CONTROL, summarize
from tests.unit.results.analysis.fake_studies import plant
from tests.unit.results.summaries import summarize_study

LEARNING = (3, 2.2, 2)
BETTER = (3, 1.9, 1.6)


def edit_json(path, **fields):
    known = json.loads(path.read_bytes()) if path.exists() else {}
    path.write_text(json.dumps(known | fields), "utf-8")


def on_two_sets(first, second):
    return 3 * [{"training": LEARNING, "kitti": first, "viper-val": second}]


def test_a_control_and_a_set_that_agrees_are_left_to_the_table(tmp_path):
    runs = {"base": on_two_sets(LEARNING, LEARNING), "v1": on_two_sets(BETTER, BETTER)}
    health, gain, labels = answer_lines(summarize(tmp_path, runs | {CONTROL: runs["base"]}))
    assert health == "No run got worse up to step 200."
    assert gain.startswith('On kitti, "v1" is better than "base"')
    assert labels.endswith("so the labels help.")


def test_a_harm_on_another_set_is_stated(tmp_path):
    runs = {"base": on_two_sets(LEARNING, BETTER), "v1": on_two_sets(BETTER, LEARNING)}
    assert answer_lines(summarize(tmp_path, runs))[2].startswith('On viper-val, "v1" is worse')


def test_a_rise_that_leaves_the_run_healthy_is_not_denied(tmp_path):
    runs = {"base": on_two_sets(LEARNING, LEARNING), "v1": on_two_sets(LEARNING, (3, 2, 2.3))}
    first = answer_lines(summarize(tmp_path, runs))[0]
    assert "No run got worse" not in first
    assert '3 runs of "v1"' in first


@pytest.mark.extended
@pytest.mark.parametrize(("start_epe", "begins"), [(3, "No run got"), (1, "On world"), (None, "No run div")])
def test_a_single_validation_is_judged_against_the_initial_weights(tmp_path, start_epe, begins):
    lines = answer_lines(summarize_study(plant(tmp_path, start_epe, base=0.0, census=0.0))[1])
    assert lines[0].startswith(begins)
    assert ("No run got worse" in " ".join(lines)) == (start_epe == 3)


@pytest.mark.extended
@pytest.mark.parametrize("seeds", [(0, 1, 2), (1,)])
def test_a_control_whose_loss_never_acted_supports_no_claim(tmp_path, seeds):
    study = plant(tmp_path, None, base=0.0, v1=-0.3, control=0.0)
    dead = {"name": "dead-term", "first_step": 1, "term": "semantic-v1"}
    for seed in seeds:
        edit_json(study / "runs" / f"control-seed{seed}" / "verdict.json", state="worse", symptoms=[dead])
    summary = summarize_study(study)[1]
    (test,) = summary["controls"]
    assert (test["state"], test["claim"]) == ("better", "undecided")
    assert all("never acted" in text for text in (test["remark"], *answer_lines(summary)[1:]))


@pytest.mark.extended
def test_the_control_that_a_study_names_replaces_the_one_that_is_found(tmp_path):
    study = plant(tmp_path, None, base=0.0, v1=-0.3, control=0.0, census=-0.3)
    edit_json(study / "study.json", controls={"v1": "census"})
    for summary in (summarize_study(study)[1], summarize_folders([], select_folders([study / "runs"]))):
        assert [(test["against"], test["claim"]) for test in summary["controls"]] == [("census", "undecided")]
    edit_json(study / "study.json", skipped=["census"])
    summary = summarize_study(study)[1]
    assert (summary["controls"], summary["verdict"]["results"][0]["untested_control"]) == ([], "census")
