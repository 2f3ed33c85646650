"""The outcome of a run's records, and what follows from it for `diagnose` and for the run as weights."""

import json

import numpy as np
import pytest

from semraft.config import changed
from semraft.results.analysis.run_outcomes import judge_run
from semraft.results.analysis.runs import load_run
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.report.diagnosis_section import as_text
from semraft.runs.evidence import read_evidence
from semraft.runs.find import resolve_checkpoint
from semraft.runs.outcome import AMBIGUITY, BROKEN, explain, find_outcome
from tests.unit.results.diagnosis.made_runs import CONFIG, write_run

ZERO_FLOW_PX = 7.0
LEARNING = (3, 2.4, 2.2, 2.1, 2)
LATE_RISE = (3, 2.2, 2, 3, 4)


def write(folder, training, validation, steps=400, planned=0, zero_flow_px=ZERO_FLOW_PX, pulses=()):
    """Write a run from its errors at the start and at four validations. None marks an unscored step."""

    def lines(errors, **more):
        scored = ((steps * at // 4, error) for at, error in enumerate(errors) if error is not None)
        return [{"step": step, "epe": error, "zero_flow_epe": zero_flow_px, **more} for step, error in scored]

    config = changed(CONFIG, optim={"steps": planned or steps})
    metrics = lines(validation, split="kitti")
    run = write_run(folder / "run", config=config, metrics=metrics, fixed=lines(training), pulses=pulses)
    (run / "environment.json").write_text("{}", "utf-8")
    (run / "checkpoints").mkdir()
    for name in ("last", "best", "step-000100"):
        (run / "checkpoints" / f"{name}.pt").touch()
    return run


def flat(error):
    return (None, *[error] * 4)


CASES = {
    "learning": (LEARNING, LEARNING, {}, "sound", None),
    "a gain and a late divergence": (LATE_RISE, LATE_RISE, {}, "diverged", 300),
    "a slow divergence": ((3, 2.2, 2, 2.35, 2.4), (3, 2.2, 2, 2.2, 2.3), {}, "diverged", 300),
    "a last jump": ((3, 2.4, 2.2, 2.1, 40), (3, 2.4, 2.2, 2.1, 40), {}, "diverged", 400),
    "an early collapse": ((2, 7, 7, 7, 7), (2, 7, 7, 7, 7), {"steps": 40}, "diverged", 10),
    "a collapse from an unscored start": (flat(7), (2, 7, 7, 7, 7), {"steps": 40}, "collapsed", 10),
    "a flow that is not finite": (LEARNING, (3, 2, 2, np.nan, np.nan), {}, "diverged", 300),
    "overfitting": ((3, 1, 0.6, 0.5, 0.4), LATE_RISE, {}, "sound", None),
    "overfitting that wavers": ((1, 0.87, 0.99, 0.75, 0.92), LATE_RISE, {}, "sound", None),
    "overfitting past zero flow": ((3, 1, 0.6, 0.5, 0.4), (3, 4, 6, 8, 9), {}, "unlearned", 100),
    "a rise in training only": (LATE_RISE, LEARNING, {}, "sound", None),
    "no validation set": (LATE_RISE, (), {}, "diverged", 300),
    "a passing spike": ((3, 2.4, 9, 2.1, 2), (3, 2.4, 9, 2.1, 2), {}, "recovered", 200),
    "a spike that harms for good": ((3, 2, 9, 2.1, 2), (3, 2, 6, 6, 6.1), {}, "suspected", 200),
    "a spike that half passes": ((3, 2, 9, 2.1, 2), (3, 2, 6, 2.3, 2.25), {}, "suspected", 200),
    "a rise without a better fit": ((2, 2, 2, 2, 2.05), LATE_RISE, {}, "suspected", 300),
    "a validation that rises first": ((3, 2, 2, 2, 4), (3, 2, 4, 5, 6), {}, "diverged", 200),
    "a training error that rises first": ((3, 2, 4, 5, 6), (3, 2, 2, 2, 4), {}, "diverged", 200),
    "a relapse": ((3, 6, 2, 2, 5), (3, 6, 2, 2, 5), {}, "diverged", 400),
    "a jump and a fall": ((2, 2.9, 2.6, 2.45, 2.35), (2, 2.8, 2.5, 2.35, 2.25), {}, "suspected", 100),
    "a jump and a slow fall": ((2, 2.9, 2.7, 2.6, 2.62), (2, 2.9, 2.8, 2.7, 2.7), {}, "suspected", 100),
    "a jump that stays": ((2, 2.9, 2.9, 2.88, 2.9), (2, 2.9, 2.9, 2.88, 2.9), {}, "diverged", 100),
    "a late divergence that wavers": ((3, 2, 3.4, 3.3, 3.2), (3, 2, 3.4, 3.3, 3.2), {}, "diverged", 200),
    "stuck at zero flow": (flat(7), flat(7), {}, "collapsed", 100),
    "stuck far above zero flow": (flat(21), flat(21), {}, "collapsed", 100),
    "too young to learn": (flat(21), flat(21), {"steps": 120}, "unlearned", 30),
    "too young, and no validation set": (flat(21), (), {"steps": 120}, "unlearned", 30),
    "a young run that swings": ((None, 6, 3, 4, 5), (None, 6, 4, 5, 6), {"steps": 120}, "sound", None),
    "a young run that loses all": ((None, 6, 3, 9, 8), (None, 6, 4, 9, 8), {"steps": 120}, "diverged", 90),
    "a trial": (LATE_RISE, LATE_RISE, {"steps": 8}, "sound", None),
    "a static camera": (flat(0.1), flat(0.1), {"zero_flow_px": 0.05}, "unlearned", 100),
    "a high learning rate": ((2, 2.6, 2.7), (2, 2.6, 2.7), {"planned": 1000}, "sound", None),
    "stored and learning": ((), LEARNING, {}, "sound", None),
    "stored and rising": ((), LATE_RISE, {}, "suspected", 300),
    "stored and stuck": ((), flat(21), {}, "collapsed", 100),
    "resumed after the rise began": ((None, None, None, 4, 4), (3, 2, 4, 4, 4), {}, "suspected", 200),
}


@pytest.mark.parametrize(("training", "validation", "options", "kind", "step"), CASES.values(), ids=CASES)
def test_every_reader_finds_the_same_outcome(training, validation, options, kind, step, tmp_path):
    run = write(tmp_path, training, validation, **options)
    outcome = find_outcome(read_evidence(run))
    assert (outcome.kind, outcome.first_step) == (kind, step)
    assert diagnose(run).verdict.outcome == judge_run(load_run(run)) == outcome
    for folder in (run, run / "checkpoints"):
        if kind in BROKEN:
            with pytest.raises(ValueError, match=rf"{kind} since step {step}.*best\.pt.*step-000100\.pt"):
                resolve_checkpoint(folder)
        else:
            assert resolve_checkpoint(folder).name == "last.pt"
    assert resolve_checkpoint(run / "checkpoints" / "last.pt").name == "last.pt"


@pytest.mark.parametrize("validation", [LATE_RISE, (3, 2.2, 2, 2.1, 2.3), (3, 2.2, 2, 5, 20)])
def test_any_rise_of_a_stored_run_is_ambiguous(validation, tmp_path):
    diagnosis = diagnose(write(tmp_path, (), validation))
    assert AMBIGUITY in explain(diagnosis.verdict.outcome)
    assert AMBIGUITY in " ".join(as_text(diagnosis).split())


def test_the_batches_decide_nothing(tmp_path):
    pulses = [
        {"step": step, "epe_px": 1.0 + 9 * (step > 99), "true_length_px": 4.0} for step in range(1, 401)
    ]
    verdict = diagnose(write(tmp_path, LEARNING, LATE_RISE, pulses=pulses)).verdict
    assert verdict.symptoms_named("spike")
    assert verdict.outcome.kind == "sound"


def test_scores_of_other_training_pairs_are_not_compared(tmp_path):
    run = write(tmp_path, LEARNING[:-1], LEARNING)
    with (run / "fixed_pairs.jsonl").open("a", encoding="utf-8") as file:
        print(json.dumps({"step": 400, "epe": 5.0, "zero_flow_epe": 20.0}), file=file)
    assert read_evidence(run).training is None
