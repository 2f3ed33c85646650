"""The question, the setup and the verdict of a comparison."""

import json
import re

import numpy as np
import pytest

from semraft.config import changed
from semraft.config.recipes import WORLD
from semraft.results.analysis.introduction import default_question
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.summary import compare
from semraft.results.report.changes import change_tables, describe_results
from semraft.studies import Study
from tests.unit.results.analysis.fake_runs import SPLIT, make_config, make_run, make_study, scale
from tests.unit.results.summaries import finished_runs, summarize_study

GOOD = (-0.3, -0.25, -0.35, -0.3, -0.31)
NULL = (0.1, -0.1, 0.2, -0.2, 0.01)


def summarize(study, **fields):
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | fields))
    return summarize_study(study)[1]


def printed_intervals(numbers):
    """Return the ends of the interval in each row of the table."""
    cells = (cells[0] for table in change_tables(numbers) for _, cells in table.rows)
    return [re.findall(r"interval (\S+) % to (\S+) %", cell.replace("\N{MINUS SIGN}", "-")) for cell in cells]


@pytest.mark.extended
def test_a_row_has_the_change_and_its_interval(tmp_path):
    numbers = summarize(make_study(tmp_path, {"base": (0.0,) * 5, "good": GOOD, "null": NULL}))
    good, null = numbers["verdict"]["results"]
    (epe,) = [e for e in numbers["comparisons"] if (e["variant"], e["metric"]) == ("good", "epe")]
    assert (good["state"], null["state"], null["reason"]) == ("better", "undecided", "not-significant")
    assert '"good" is better than "base" by 15.0 %' in good["text"]
    ends = [100 * epe["crossed"][end] / 2.02 for end in ("low", "high")]
    assert list(map(float, printed_intervals(numbers)[0][0])) == pytest.approx(ends, abs=0.051)
    assert "80 % power" in list(describe_results(numbers))[1]
    assert "no significant" in null["text"]
    assert numbers["verdict"]["headline"] == f"No run got worse up to step 400. {good['text']} {null['text']}"


@pytest.mark.extended
def test_the_deciding_metric_decides_and_the_cost_is_reported(tmp_path):
    runs = finished_runs(make_study(tmp_path, {"base": (0.0,) * 5, "v1": [-effect / 5 for effect in GOOD]}))
    factors = {"epe_moving": 0.7, "epe_occluded": 1.2}
    runs = [scale(run, SPLIT, factors) if run.name.startswith("v1") else run for run in runs]
    assert compare(runs, {}, "base")["verdict"]["results"][0]["state"] == "worse"
    verdict = compare(runs, {}, "base", metric="epe_moving")["verdict"]
    (result,) = verdict["results"]
    assert (verdict["metric"], result["metric"], result["state"]) == ("epe_moving", "epe_moving", "trade")
    assert "on moving objects by 27.9 % but worse on all pixels by 3.0 %" in result["text"]


def test_every_validation_set_gets_a_verdict(tmp_path):
    runs = finished_runs(make_study(tmp_path, {"base": (0.0,) * 5, "v1": GOOD}))
    runs = [scale(run, "kitti", {"epe_moving": 0, "epe": 2 if "v1" in run.name else 1}) for run in runs]
    numbers = compare(runs, {}, "base", metric="epe_moving")
    verdict = numbers["verdict"]
    found = [(result["split"], result["metric"], result["state"]) for result in verdict["results"]]
    assert found == [(SPLIT, "epe_moving", "better"), ("kitti", "epe", "worse")]
    assert re.search("moving objects is not available on kitti", str(numbers["warnings"]))
    assert "kitti" in verdict["headline"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("seeds", "scenes", "reason", "needed"),
    [
        (1, 24, "too-few-seeds", "3 seeds"),
        (2, 24, "too-few-seeds", "3 seeds"),
        (3, 6, "too-few-scenes", "8 scenes"),
    ],
)
def test_too_little_data_gets_no_interval_but_the_amount_needed(tmp_path, seeds, scenes, reason, needed):
    numbers = summarize(
        make_study(tmp_path, {"base": (0.0,) * seeds, "v1": (-0.3, -0.31, -0.3)[:seeds]}, scenes)
    )
    (result,) = numbers["verdict"]["results"]
    assert result["reason"] == reason
    assert printed_intervals(numbers) == [[]]
    assert f"at least {needed}" in next(describe_results(numbers))


@pytest.mark.extended
def test_an_interval_excludes_zero_if_and_only_if_there_is_a_verdict(tmp_path):
    noise = np.array([-0.03, 0.0, 0.03])
    effects = {f"v{n}": noise - size for n, size in enumerate((0.0, 0.07, 0.11, 0.14, 0.9))}
    lucky = 0.7 * np.cos(1.7 * (np.arange(24) - 7) + np.pi)
    lucky[7] = -2.4
    studies = [
        make_study(tmp_path / "many", {"base": (0.0,) * 3, **effects}),
        make_study(tmp_path / "lucky", {"base": (0.0,) * 5, "v1": GOOD}, kind=lucky),
    ]
    bases = set()
    for numbers in map(summarize, studies):
        for entry in numbers["comparisons"]:
            if interval := entry["interval"]:
                bases.add(interval["basis"])
                assert (interval["low"] * interval["high"] > 0) == (entry["state"] != "undecided")
        for result, [(low, high)] in zip(
            numbers["verdict"]["results"], printed_intervals(numbers), strict=True
        ):
            assert (low[0] == high[0]) == (result["state"] != "undecided"), result["text"]
    assert bases == {"all", "corrected", "without-best-scene"}


@pytest.mark.extended
def test_the_question_is_the_studys_own_or_derived(tmp_path):
    study = make_study(tmp_path, {"base": (0.0,), "v1": (-0.3,)})
    assert summarize(study)["question"] == 'Is "v1" better than "base"?'  # As release 0.1.0 wrote study.json.
    assert summarize(study, about="does V1 help? three seeds")["question"] == "Does V1 help?"
    numbers = summarize(study, question="Do labels help?", metric="fl")
    assert (numbers["question"], numbers["verdict"]["metric"]) == ("Do labels help?", "fl")
    assert default_question("a weaker V1", {}) == ""


def test_the_setup_follows_the_configurations(tmp_path):
    def setup(name, **data):
        configs = [changed(make_config(recipe), data=data) for recipe in ("base", "semantic")]
        runs = [load_run(make_run(tmp_path / name / config.recipe, config=config)) for config in configs]
        return compare(runs, {}, "base", metric="epe_moving")["setup"]

    hidden, dense = setup("hidden", truth="static"), setup("dense", train="viper")
    assert "moving objects hidden" in hidden
    assert "hidden" not in dense
    assert all(
        fact in dense for fact in ("400 steps on viper", "differ in the loss", "EPE on moving objects")
    )


@pytest.mark.parametrize("metric", ["EPE", "valid", "accuracy"])
def test_a_study_rejects_a_metric_that_cannot_decide(metric):
    with pytest.raises(ValueError, match=f"study mine: '{metric}'.*epe_moving"):
        Study(name="mine", about="", variants={"base": WORLD}, base="base", seeds=(0,), metric=metric)


def test_a_run_that_is_still_in_its_only_validation_is_unfinished(tmp_path):
    study = make_study(tmp_path, {"base": (0.0,), "v1": (-0.3,)})
    (study / "runs" / "v1-seed0" / "metrics.jsonl").write_bytes(b'{"step": 400, "split": "train"}\n')
    assert summarize(study)["missing"] == ["v1-seed0"]
