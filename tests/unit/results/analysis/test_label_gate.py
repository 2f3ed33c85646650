"""The answer follows from each curve, and one gate stands before every claim on labels."""

import json

import pytest

from tests.property.raw_studies import CONTROL, summarize
from tests.unit.results.summaries import summarize_study

LEARNING = (3, 2.4, 2.2, 2.1, 2)
BETTER = (3, 2.2, 1.9, 1.7, 1.6)
WORSE = (3, 2.7, 2.5, 2.45, 2.4)
TRIPLED = (3, 2, 6, 6, 6.1)


def run(kitti, training=LEARNING, **more):
    return {"training": training, "kitti": kitti, **more}


def claims_of(summary):
    return {test["split"]: test["claim"] for test in summary["controls"]}


@pytest.mark.parametrize(("v1", "claim"), [(BETTER, "better"), (WORSE, "worse")])
@pytest.mark.parametrize(
    ("last_control", "has_claim"),
    [
        pytest.param(run(LEARNING), True, id="sound"),
        pytest.param(run((3, 9, 2.2, 2.1, 2), (3, 9, 2.2, 2.1, 2)), True, id="recovered"),
        pytest.param(run((3, 1.2, 1.5, 1.8, 2)), False, id="overfitted"),
        pytest.param(run(LEARNING[:2], LEARNING[:2]), False, id="diverged"),
        pytest.param(None, False, id="missing"),
    ],
)
def test_a_claim_needs_every_run(tmp_path, v1, claim, last_control, has_claim):
    controls = [*3 * [run(LEARNING)], last_control]
    summary = summarize(tmp_path, {"base": 4 * [run(LEARNING)], "v1": 4 * [run(v1)], CONTROL: controls})
    assert claims_of(summary) == {"kitti": claim if has_claim else "undecided"}
    assert ("so the labels" in summary["verdict"]["headline"]) == has_claim


def test_variants_with_fewer_seeds_than_the_base_get_a_claim_but_no_best_mean(tmp_path):
    runs = {"base": 4 * [run(LEARNING)], "v1": 4 * [run(BETTER)], CONTROL: 4 * [run(LEARNING)]}
    runs["v1"][3] = runs[CONTROL][3] = None
    summarize(tmp_path, runs)
    file = tmp_path / "study.json"
    fewer = {"variant_seeds": dict.fromkeys(("v1", CONTROL), (0, 1, 2))}
    file.write_text(json.dumps(json.loads(file.read_bytes()) | fewer), "utf-8")
    _, summary = summarize_study(tmp_path)
    assert (claims_of(summary), summary["missing"]) == ({"kitti": "better"}, [])
    assert not any(mean["best_in"] for mean in summary["means"])


def test_a_run_that_stays_worse_has_not_recovered(tmp_path):
    harmed = 3 * [run(TRIPLED, (3, 2, 9, 2.1, 2))]
    summary = summarize(tmp_path, {"base": harmed, "v1": 3 * [run(LEARNING)], CONTROL: harmed})
    assert [entry["kind"] for entry in summary["run_outcomes"]] == 3 * ["suspected"] + 3 * ["sound"] + 3 * [
        "suspected"
    ]
    assert claims_of(summary) == {"kitti": "undecided"}
    assert "start 3.00, best 2.00, last 6.10 at step 400, or 0.87 times" in summary["verdict"]["headline"]


def test_the_gate_reads_the_metric_that_is_compared(tmp_path):
    rivals = 3 * [run(LEARNING) | {"kitti epe_objects": TRIPLED}]
    v1 = 3 * [run(LEARNING) | {"kitti epe_objects": LEARNING}]
    summary = summarize(tmp_path, {"base": rivals, "v1": v1, CONTROL: rivals})
    assert summary["controls"][0]["better_in"] == ["epe_objects"]
    assert claims_of(summary) == {"kitti": "undecided"}


@pytest.mark.parametrize(
    ("curves", "step"),
    [
        ({"kitti": (3, 2, 2.05, 2.05, 4), "viper-val": (3, 2.2, 2, 4, 5)}, 200),
        (run((3, 2, 4, 5, 6), (3, 2, 2, 2, 4)), 100),
        ({"training": (3, 2.2, 2, 2, 4), "kitti": (3, 2.2, 2, 2, 4), "viper-val": (3, 2.2, 2, 5, 2)}, 200),
    ],
)
def test_the_step_before_the_break_precedes_every_rise(tmp_path, curves, step):
    summary = summarize(tmp_path, {"base": 3 * [dict.fromkeys(curves, LEARNING)], "v1": 3 * [curves]})
    assert summary["before_break"]["step"] == step


def test_a_parked_camera_hides_neither_a_rise_nor_a_claim(tmp_path):
    base, better, rising = (
        3 * [{"kitti": errors, "parked": 5 * (0.3,)}] for errors in (LEARNING, BETTER, TRIPLED)
    )
    summary = summarize(tmp_path / "rising", {"base": base, "v1": rising})
    remarks = {mean["split"]: mean["remark"] for mean in summary["means"] if mean["variant"] == "v1"}
    assert ["got worse" in remarks["kitti"], "zero flow" in remarks["parked"]] == [True, True]
    assert '"v1" got worse on kitti from step 200' in summary["verdict"]["headline"]
    summary = summarize(tmp_path / "better", {"base": base, "v1": better, CONTROL: base})
    assert claims_of(summary) == {"kitti": "better", "parked": "undecided"}


def test_falling_errors_are_worse_than_the_start(tmp_path):
    falling = run((2, 2.8, 2.5, 2.35, 2.25), (2, 2.9, 2.6, 2.45, 2.35))
    summary = summarize(tmp_path, {"base": 3 * [run(LEARNING)], "v1": 3 * [falling]})
    assert not summary["broken"]
    assert '"v1" ended worse than the start' in summary["verdict"]["headline"]


def test_a_control_without_runs_is_named_and_an_unfinished_run_has_not_failed(tmp_path):
    summary = summarize(tmp_path, {"base": 4 * [run(LEARNING)], "v1": [*3 * [run(BETTER)], None]})
    assert summary["verdict"]["results"][0]["untested_control"] == CONTROL
    answer = summary["verdict"]["headline"]
    assert f'its control "{CONTROL}"' in answer
    assert "7 of 8 runs done" in answer
    assert "ailed" not in str([answer, summary["warnings"]])
