"""A study's answer begins with the runs that broke, and its table shows how the variants stood before."""

import json
import re

import numpy as np
import pytest

from semraft.config import changed
from semraft.results.report.text_forms import full_text, short_summary
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.studies.runner import report
from semraft.studies.study import override, with_seeds
from tests.property.drawn_studies import write_run
from tests.unit.results.summaries import summarize_study

STUDY = override(STUDIES["viper"], lambda config: changed(config, validate_start=False))
STEPS = (25_000, 50_000, 75_000, 100_000)
BASE = (4.0, 3.5, 3.2, 3.0)
LEADING = (3.6, 3.15, 2.9, 2.7)


def diagnosis(state, **symptoms):
    found = [{"name": name.replace("_", "-"), "first_step": step} for name, step in symptoms.items()]
    return {"state": state, "first_step": min(symptoms.values()), "causes": found, "symptoms": found}


DIVERGED = diagnosis("diverged", non_finite=55_000)
STABLE = [(BASE, None)] * 3


def write_study(folder, study=STUDY, is_stored=False, **variants):
    """Write a study from the errors at STEPS and the diagnosis of each seed. A short curve is unfinished."""
    names = [name.replace("_", "-") for name in variants]
    store_study(folder, study, names)
    rng = np.random.default_rng(0)
    for name, runs in zip(names, variants.values(), strict=True):
        for seed, (errors, verdict) in zip(study.seeds, runs, strict=False):
            curve = {at: {"kitti": {"epe": epe}} for at, epe in zip(STEPS, errors, strict=False) if epe}
            training = {} if is_stored else {at: 0.8 * scores["kitti"]["epe"] for at, scores in curve.items()}
            run = folder / "runs" / f"{name}-seed{seed}"
            write_run(run, study.job_config(name, seed), curve, verdict, rng, training)
    return folder


def summarize(folder, **variants):
    return summarize_study(write_study(folder, **variants))[1]


def test_v1_led_and_then_diverged(tmp_path):
    v1 = [((*LEADING[:2], 5, end), None) for end in (6, 19, 21)]
    summary = summarize(tmp_path, base=STABLE, v1=v1)
    broken, healthy, end = summary["verdict"]["headline"].split(". ")
    assert all(part in broken for part in ("3 of 3", '"v1"', "diverged", "75000", "healthy at step 50000"))
    assert healthy.startswith("No other run got worse")
    assert "no significant" not in end
    for text in (short_summary(summary), full_text(summary)):
        assert re.search(r"on kitti at step 50000.*\n(.*\n)?v1 +base .*10\.0 %.*better", text)
        assert "not a fair test" in " ".join(text.split())
    earlier = summarize_study(tmp_path, 50_000)[1]
    assert earlier["broken"] == summary["broken"]
    assert earlier["verdict"]["headline"].startswith(broken)
    assert summary["before_break"]["results"][0]["changes"] == earlier["verdict"]["results"][0]["changes"]


@pytest.mark.parametrize(
    ("errors", "verdict", "kind", "first_step", "before"),
    [
        ((3.6, 3.15), DIVERGED, "diverged", 55_000, 50_000),
        ((3.6, 3.15), diagnosis("stopped", worsening=50_000), "stopped", 50_000, 25_000),
        ((3.6, 3.15), diagnosis("worse", worsening=60_000), None, None, None),
        ((), diagnosis("diverged", non_finite=7), "diverged", 7, None),
        ((3.6, 3.15, 4.5, 9), None, "diverged", 75_000, 50_000),
        ((3.6, 3.15, 3.6, 9), None, "diverged", 100_000, 50_000),
        ((3.6, 3.15, 2.9, 9), {"state": "healthy"}, "diverged", 100_000, 75_000),
        ((3.6, 3.15, np.nan, np.nan), None, "diverged", 75_000, 50_000),
        ((3.6, 9, 3.0, 2.7), diagnosis("worse", spike=45_000), "recovered", 50_000, None),
        (LEADING, diagnosis("worse", term_biased=1, refinements_undone=25_000), None, None, None),
        ((3.6, 3.15), {"state": "healthy"}, None, None, None),
    ],
)
def test_the_kind_and_the_step_of_a_break(errors, verdict, kind, first_step, before, tmp_path):
    summary = summarize(tmp_path, base=STABLE[:1], v1=[(errors, verdict), (LEADING, None)])
    recovered = [one for one in summary["run_outcomes"] if one["kind"] == "recovered"]
    found = [(one["variant"], one["kind"], one["first_step"]) for one in summary["broken"] + recovered]
    assert found == ([("v1", kind, first_step)] if kind else [])
    assert (summary["before_break"] or {}).get("step") == before
    assert summary["verdict"]["headline"].startswith("1 of 3") == bool(kind)


def test_a_stored_study_is_compared_before_its_rise_and_earns_no_credit(tmp_path):
    control = [((*BASE[:2], 5, 9), diagnosis("diverged", divergence=55_000))] * 3
    summary = summarize(tmp_path, is_stored=True, base=STABLE, v1=[(LEADING, None)] * 3, v1_no_labels=control)
    assert [entry["kind"] for entry in summary["run_outcomes"]] == ["sound"] * 6 + ["suspected"] * 3
    assert "overfitting and divergence cannot be told apart" in summary["verdict"]["headline"]
    assert summary["before_break"]["step"] == 50_000
    assert [(test["state"], test["claim"]) for test in summary["controls"]] == [("better", "undecided")]


@pytest.mark.extended
def test_an_interrupted_run_is_listed_with_its_step_and_plotted(tmp_path):
    report(write_study(tmp_path, base=STABLE[:1], v1=[(LEADING[:2], None)]), STUDY)
    page = (tmp_path / "report.html").read_text("utf-8")
    health = page.partition('<section id="health">')[2].partition("</section>")[0]
    assert re.search("v1-seed0.*>unfinished<.*50000 of 100000.*has not failed", health)
    assert ">v1</button>" in page.partition('<section id="curves">')[2]


def test_a_lucky_seed_does_not_break_the_others(tmp_path):
    ends = {"base": (5.0, 5.01, 4.3), "v1": (2.0, 2.02, 1.3), "v1_no_labels": (5.02, 5.0, 4.31)}
    runs = {
        name: [((end + 3, end + 1.5, end + 0.5, end), None) for end in of_seeds]
        for name, of_seeds in ends.items()
    }
    summary = summarize(tmp_path, **runs)
    assert {one["kind"] for one in summary["run_outcomes"]} == {"sound"}
    assert [test["claim"] for test in summary["controls"]] == ["better"]


def test_a_broken_control_earns_the_labels_no_credit(tmp_path):
    control = [((*LEADING[:2], 5, 9), DIVERGED)] * 3
    summary = summarize(tmp_path, base=STABLE, v1=[(LEADING, None)] * 3, v1_no_labels=control)
    assert [(test["state"], test["claim"]) for test in summary["controls"]] == [("better", "undecided")]


@pytest.mark.extended
@pytest.mark.parametrize("names", [["v1"], ["base"], ["base", "v1"]])
def test_variants_without_a_finished_run_are_compared_before_they_broke(names, tmp_path):
    curves = {"base": BASE, "v1": LEADING}
    runs = {name: [(own[:2], DIVERGED) if name in names else (own, None)] * 3 for name, own in curves.items()}
    text = report(write_study(tmp_path, **runs), STUDY, details=False)
    summary = json.loads((tmp_path / "summary.json").read_text("utf-8"))
    assert [entry["variant"] for entry in summary["broken"]] == sorted(names * 3)
    assert [(one["variant"], one["state"]) for one in summary["before_break"]["results"]] == [
        ("v1", "better")
    ]
    assert summary["verdict"]["headline"] in " ".join(text.split())
    assert f"{names[0]} seed 42" in (tmp_path / "report.html").read_text("utf-8")


def test_a_study_without_any_validation_still_names_its_broken_runs(tmp_path):
    early = [((), diagnosis("diverged", non_finite=7))] * 3
    text = report(write_study(tmp_path, base=early, v1=early), STUDY)
    assert all(part in text for part in ("3 of 3", '"base" and "v1"', "step 7"))


@pytest.mark.parametrize("v1", [((*LEADING[:2], 5, 9), None), (LEADING[:2], DIVERGED), (LEADING[:2], None)])
def test_an_earlier_step_earns_no_credit_for_runs_that_did_not_end_sound(v1, tmp_path):
    write_study(tmp_path, base=STABLE, v1=[v1] * 3, v1_no_labels=STABLE)
    summary = summarize_study(tmp_path, 50_000)[1]
    assert [(test["state"], test["claim"]) for test in summary["controls"]] == [("better", "undecided")]
    assert [bool(mean["remark"]) for mean in summary["means"]] == [False, True, False]


def test_a_later_step_names_the_runs_that_broke_before_it(tmp_path):
    write_study(tmp_path, base=STABLE, v1=[(LEADING[:2], DIVERGED), (LEADING, None), (LEADING, None)])
    summary = summarize_study(tmp_path, 75_000)[1]
    assert [(entry["variant"], entry["seed"]) for entry in summary["broken"]] == [("v1", 0)]
    assert ["1 of 3" in mean["remark"] for mean in summary["means"]] == [False, True]


@pytest.mark.parametrize("failing", ["base", "v1", "v1_no_labels"])
def test_the_seeds_that_survive_earn_the_labels_no_credit(failing, tmp_path):
    runs = {"base": [(BASE, None)] * 4, "v1": [(LEADING, None)] * 4, "v1_no_labels": [(BASE, None)] * 4}
    runs[failing][3] = (BASE[:2], DIVERGED)
    (test,) = summarize(tmp_path, study=with_seeds(STUDY, range(4)), **runs)["controls"]
    assert (test["state"], test["claim"]) == ("better", "undecided")
