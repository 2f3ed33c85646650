"""The diagnosis and a study's answer agree on a divergence: the training and a validation both get worse."""

import json
import re
from pathlib import Path

import numpy as np
import pytest

from semraft.results.analysis.caveats import caveats
from semraft.results.analysis.summary import summarize_study
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.verdict import write_verdict
from semraft.studies.experiments.catalog import STUDIES
from semraft.studies.folder import store_study
from tests.property.drawn_studies import write_run

ONSET = 55_000
OVERFITTED = {
    "viper-val": (2.00, 1.54, 1.49, 1.54, 1.51, 1.46),
    "kitti": (1.73, 2.24, 3.26, 3.48, 3.51, 3.54),
    "viper-train": (0.70, 0.55, 0.50, 0.44, 0.42, 0.38),
}
"""The errors of RAFT small in 250 steps on one synthetic pair."""


def falling(step):
    return 2 * (1 + np.exp(-step / 8000))


def rising(step):
    return falling(step) * (1 + max(0, step - ONSET) / 45_000)


def passing(step):
    return falling(step) * (4 if ONSET < step < 70_000 else 1)


def summarize_seed(folder, training, last_step=100_000, **validation):
    """Write and diagnose one run of V1 beside a healthy base. Its training lines scatter by 15 %."""
    study = STUDIES["viper"]
    store_study(folder, study, ["base", "v1"])
    rng = np.random.default_rng(0)
    courses = {"base": (falling, dict.fromkeys(validation, falling)), "v1": (training, validation)}
    for name, (of_training, of_splits) in courses.items():
        end = last_step if name == "v1" else 100_000
        curve = {
            step: {split: {"epe": error_at(step)} for split, error_at in of_splits.items()}
            for step in range(0, end + 1, 10_000)
        }
        lines = {step: of_training(step) * rng.lognormal(0, 0.15) for step in range(250, end + 1, 250)}
        run = folder / "runs" / f"{name}-seed0"
        write_run(run, study.job_config(name, 0), curve, None, rng, lines)
    verdict = diagnose(run).verdict
    write_verdict(run, verdict)
    return verdict, summarize_study(folder)[1]


def summarize_overfitting(folder, base, v1, verdict=None):
    study = STUDIES["viper-overfit"]
    store_study(folder, study, ["base", "v1"])
    rng = np.random.default_rng(0)
    for name, errors in {"base": base, "v1": v1}.items():
        curve = {1000 * at: {split: {"epe": errors[split][at]} for split in errors} for at in range(6)}
        write_run(folder / "runs" / f"{name}-seed0", study.job_config(name, 0), curve, verdict, rng)
    return summarize_study(folder)


@pytest.mark.parametrize(
    ("last_step", "viper", "splits"),
    [(100_000, rising, []), (100_000, falling, ["kitti"]), (90_000, rising, [])],
)
def test_a_rise_in_training_and_validation_is_a_divergence(last_step, viper, splits, tmp_path):
    verdict, summary = summarize_seed(tmp_path, rising, last_step, viper=viper, kitti=rising)
    (broken,), (symptom,) = summary["broken"], verdict.symptoms_named("divergence")
    assert (verdict.state, broken["kind"], broken["splits"]) == ("diverged", "diverged", splits)
    assert broken["first_step"] == symptom.first_step == pytest.approx(ONSET, abs=5000)
    assert summary["before_break"]["step"] == 50_000
    assert summary["worse_validations"] == []


@pytest.mark.extended
@pytest.mark.parametrize("viper", [falling, rising])
def test_a_rise_in_validation_alone_is_reported_after_the_verdict(viper, tmp_path):
    verdict, summary = summarize_seed(tmp_path, falling, viper=viper, kitti=rising)
    assert verdict.state == "worse"
    assert summary["broken"] == summary["recovered"] == []
    assert not any(comparison.get("broken_runs") for comparison in summary["comparisons"])
    worse = {entry["split"]: entry["rise_pct"] for entry in summary["worse_validations"]}
    assert worse == pytest.approx(dict.fromkeys(["kitti"] + ["viper"] * (viper is rising), 100), abs=1)
    assert re.search(
        r'^On viper.*\. In 1 of 3 seeds of "v1", .*kitti ends 100 %', summary["verdict"]["headline"]
    )


@pytest.mark.extended
@pytest.mark.parametrize(("training", "kitti"), [(passing, passing), (passing, rising), (rising, falling)])
def test_rises_that_do_not_both_last_are_no_divergence(training, kitti, tmp_path):
    verdict, summary = summarize_seed(tmp_path, training, kitti=kitti)
    assert (verdict.state, summary["broken"]) == ("worse", [])
    assert len(summary["worse_validations"]) == 1 - len(summary["recovered"]) == (kitti is rising)


def test_a_flow_that_is_not_finite_is_a_divergence_even_if_the_training_is_stable(tmp_path):
    verdict, summary = summarize_seed(tmp_path, falling, kitti=lambda step: 2.0 if step < ONSET else np.nan)
    assert verdict.state == "diverged"
    assert [(entry["kind"], entry["first_step"]) for entry in summary["broken"]] == [("diverged", 60_000)]


def test_a_far_rise_in_training_breaks_a_run_whose_validation_cannot_show_it(tmp_path):
    study = STUDIES["viper"]
    store_study(tmp_path, study, ["v1"])
    curve, lines = {100_000: {"kitti": {"epe": 9.0}}}, {25_000: 2.5, 50_000: 2.0, 75_000: 6.0, 100_000: 9.0}
    write_run(
        tmp_path / "runs/v1-seed0", study.job_config("v1", 0), curve, None, np.random.default_rng(0), lines
    )
    (broken,) = summarize_study(tmp_path)[1]["broken"]
    assert (broken["kind"], broken["first_step"]) == ("worse", 75_000)


@pytest.mark.parametrize("last_error", [0.38, 0.48])
@pytest.mark.parametrize("names", [(), ("worse-than-start", "validation-worsening")])
def test_successful_overfitting_is_no_divergence(names, last_error, tmp_path):
    symptoms = [{"name": name, "first_step": 1000} for name in names]
    verdict = (
        {"state": "worse", "first_step": 1000, "causes": symptoms, "symptoms": symptoms} if names else None
    )
    errors = OVERFITTED | {"viper-train": (*OVERFITTED["viper-train"][:-1], last_error)}
    runs, summary = summarize_overfitting(tmp_path, errors, errors, verdict)
    assert summary["broken"] == summary["recovered"] == []
    fit, remark = summary["verdict"]["headline"].split(". ")
    assert re.search(rf'training error .* fell from 0\.700 px to {last_error}0 px with "base"', fit)
    assert re.search("every run.* kitti .* 105 %", remark)
    assert not any("is worse" in caveat.text for caveat in caveats(runs, summary))


def test_a_wavering_training_error_is_no_divergence(tmp_path):
    """These are the errors of RAFT small on two pairs, at a high learning rate."""
    errors = OVERFITTED | {"viper-train": (1.0, 0.87, 0.99, 0.99, 0.75, 0.92)}
    assert summarize_overfitting(tmp_path, errors, errors)[1]["broken"] == []


def test_failed_overfitting_first_says_that_the_training_error_rose(tmp_path):
    failed = OVERFITTED | {"viper-train": (0.70, 0.55, 0.50, 0.9, 1.4, 2.0)}
    _, summary = summarize_overfitting(tmp_path, OVERFITTED, failed)
    for form in ("headline", "answer", "text"):
        fit, broken, *_ = summary["verdict"][form].split(". ")
        assert re.search(r'fell .* "base", but rose from 0\.700 px to 2\.000 px with "v1"', fit)
        assert re.search('"v1" diverged .* 3000', broken)


@pytest.mark.extended
def test_only_the_collapsed_runs_of_the_stress_test_break(tmp_path):
    """Their errors end only 0.05 px above their best, so they need the diagnosis too."""
    stored = json.loads((Path(__file__).parents[4] / "docs/results/collapse.json").read_text("utf-8"))
    study = STUDIES["viper"]
    store_study(tmp_path, study, ["v1", "v1-half-softmax"])
    for run in (run for run in stored if run["variant"].startswith("v1")):
        curve = {
            10_000 * at: {"panned-train": {"epe": training}, "panned-val": {"epe": validation}}
            for at, (training, validation) in enumerate(zip(run["training"], run["validation"], strict=True))
        }
        verdict = {"state": "worse", "causes": [{"name": "upsampling-collapse", "first_step": 30_000}]}
        seed = study.seeds[run["seed"] - 1]
        folder, config = (
            tmp_path / "runs" / f"{run['variant']}-seed{seed}",
            study.job_config(run["variant"], seed),
        )
        write_run(folder, config, curve, verdict if run["warned_at"] else None, np.random.default_rng(0))
    assert [entry["variant"] for entry in summarize_study(tmp_path)[1]["broken"]] == ["v1-half-softmax"] * 3
