"""Which steps the experiments repeat, which changes they try, and what they conclude from the errors."""

import json
import math

import pytest

from semraft.cli import main
from semraft.config import changed, with_terms
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.experiments import folder_of
from semraft.results.report.report import write_report
from tests.unit.results.analysis.page import Page
from tests.unit.results.diagnosis.made_runs import CONFIG, write_run

EVERY = 5000
ZERO_FLOW = 8.0
TUNED = changed(
    with_terms(changed(CONFIG, loss={"terms": ()}), "semantic-v1:1"),
    model={"weights": "small"},
    optim={"steps": 20 * EVERY},
    validate_every=EVERY,
)
HEALTHY = (4.0, 3.0, 2.6, 2.4, 2.3, 2.2, 2.15, 2.1, 2.05, 2.02, 2.0)
LATE = (*HEALTHY, 2.5, 3.5, 4.0, *[5.0] * 7)
TERM, RATE, LOWER = "without semantic-v1", "at 0.1 times the learning rate", "at 0.01 times the learning rate"
HOLDS = "first train with `--optim.learning-rate 0.0002` instead of 0.002"


def write(folder, errors, config=TUNED, first_step=0, training=None, pulses=None):
    """Write a run with these errors, one per validation, and with a checkpoint for each."""
    steps = range(first_step, first_step + EVERY * len(errors), EVERY)

    def lines(values):
        return [{"step": s, "epe": e, "zero_flow_epe": ZERO_FLOW} for s, e in zip(steps, values, strict=True)]

    metrics = [line | {"split": "world-val"} for line in lines(errors)]
    pulses = pulses or [{"step": steps[-1], "flow_loss": 1.0}]
    write_run(folder, config=config, pulses=pulses, metrics=metrics, fixed=lines(training or errors))
    (folder / "environment.json").write_text("{}")
    (folder / "checkpoints").mkdir()
    for step in steps:
        (folder / "checkpoints" / f"step-{step:06d}.pt").touch()
    return folder


def repeat(run, errors_by_text, others=4.0, rounds=5):
    """Give each repetition that the experiments ask for its final error, and return the experiments."""
    for _ in range(rounds):
        diagnosis = diagnose(run)
        stretch = diagnosis.experiments.stretch
        for change in diagnosis.experiments.pending:
            folder = folder_of(stretch, change, diagnosis.record.config)
            error = errors_by_text.get(change.text, others)
            if error == math.inf:
                write_run(folder)
                (folder / "verdict.json").write_text('{"state": "diverged"}')
            else:
                before = dict(zip(*stretch.curve[:2], strict=True)).get(stretch.end - EVERY, 3.0)
                write(folder, [before, error], change.settings_for(TUNED), stretch.end - EVERY)
    return diagnose(run).experiments


def cures_of(experiments):
    return [result.change.text for result in experiments.results if result.cures]


@pytest.mark.parametrize(
    ("errors", "start", "end"),
    [
        pytest.param(LATE, 50_000, 65_000, id="late"),
        pytest.param((2.0, *[6.0] * 20), 0, 10_000, id="early"),
        pytest.param((*HEALTHY, *[2.0 + 0.08 * n for n in range(1, 11)]), 50_000, 100_000, id="slow"),
        pytest.param((*HEALTHY, 3.5), 50_000, 55_000, id="unfinished"),
        pytest.param((*HEALTHY, 6.0, 2.0, 2.0, 5.0, 5.0, 5.0), 65_000, 75_000, id="after a spike"),
    ],
)
def test_only_the_steps_of_the_failure_are_repeated(tmp_path, errors, start, end):
    assert diagnose(write(tmp_path / "run", errors)).to_json()["repeated_steps"] == [start + 1, end]


def test_the_start_precedes_the_onset_on_the_training_pairs(tmp_path):
    diagnosis = diagnose(write(tmp_path / "run", LATE, training=(*HEALTHY[:-1], 2.4, *LATE[11:])))
    assert (diagnosis.verdict.outcome.first_step, diagnosis.experiments.stretch.start) == (50_000, 45_000)


def test_the_start_is_a_checkpoint_that_exists_and_was_validated(tmp_path):
    run = write(tmp_path / "run", LATE)
    (run / "checkpoints" / "sound-054000.pt").touch()
    assert diagnose(run).experiments.stretch.start == 50_000
    (run / "checkpoints" / "step-050000.pt").unlink()
    assert diagnose(run).experiments.stretch.start == 45_000
    for path in (run / "checkpoints").glob("step-*"):
        path.unlink()
    assert diagnose(run).experiments.stretch[1:4] == (0, 65_000, None)
    (run / "checkpoints" / "best.pt").touch()
    assert diagnose(run).experiments.stretch.start == 50_000


def test_a_loss_that_was_not_finite_is_repeated_up_to_the_next_validation(tmp_path):
    run = write(tmp_path / "run", HEALTHY, pulses=[{"step": 52_345, "flow_loss": None}])
    assert diagnose(run).experiments.stretch[1:3] == (50_000, 55_000)
    experiments = repeat(run, {TERM: 2.1}, others=math.inf)
    assert (cures_of(experiments), experiments.results[-1].to_json()["epe"]) == ([TERM], math.inf)


def test_a_run_that_was_stopped_before_it_recorded_a_step_is_repeated_up_to_its_first_validation(tmp_path):
    run = write(tmp_path / "run", HEALTHY[:1])
    (run / "pulse.jsonl").write_text("")
    (run / "verdict.json").write_text('{"state": "stopped", "first_step": 3}')
    assert diagnose(run).experiments.stretch[1:3] == (0, EVERY)


def add_set(run, errors, zero_flow):
    lines = [
        {"step": EVERY * number, "split": "other", "epe": epe, "zero_flow_epe": zero_flow}
        for number, epe in enumerate(errors)
    ]
    metrics = run / "metrics.jsonl"
    metrics.write_text("".join(f"{json.dumps(line)}\n" for line in lines) + metrics.read_text("utf-8"))


@pytest.mark.parametrize(
    ("errors", "zero_flow"),
    [
        pytest.param([0.3] * 11, 0.1, id="static"),
        pytest.param([5.0] * 11, 4.0, id="never learned"),
        pytest.param([2.0 + 0.1 * number for number in range(11)], 9.0, id="drifting"),
    ],
)
def test_a_set_that_does_not_suit_the_run_is_no_failure_and_does_not_date_one(tmp_path, errors, zero_flow):
    sound = write(tmp_path / "sound", HEALTHY)
    halted = write(tmp_path / "halted", HEALTHY, pulses=[{"step": 52_345, "flow_loss": None}])
    for run in (sound, halted):
        add_set(run, errors, zero_flow)
    assert diagnose(sound).experiments is None
    assert diagnose(halted).experiments.stretch[1:3] == (50_000, 55_000)


def test_a_run_that_never_learned_is_repeated_from_its_start_and_must_beat_zero_flow(tmp_path):
    scratch = changed(TUNED, model={"weights": ""})
    run = write(tmp_path / "run", (9.0, 14.0, 20.0, 20.0), scratch, first_step=EVERY)
    experiments = repeat(run, {TERM: ZERO_FLOW, RATE: 6.0}, others=20.0)
    assert (experiments.stretch.start, cures_of(experiments)) == (0, [RATE])


@pytest.mark.parametrize(
    ("errors", "training", "has_failed"),
    [
        pytest.param(HEALTHY, HEALTHY, False, id="sound"),
        pytest.param((2.0, 2.5, 3.0, 3.5), (2.0, 1.0, 0.5, 0.3), False, id="overfitting"),
        pytest.param((1.92, 1.63, 1.24, 1.63), (1.27, 1.09, 0.92, 1.03), False, id="wavering"),
        pytest.param((2.0, 1.4, 1.7, 1.9), (2.0, 1.4, 1.5, 1.55), True, id="late and mild in training"),
        pytest.param((2.0, 2.0, 2.24, 2.26), (2.0, 2.0, 2.0, 2.05), True, id="mildly worse than the start"),
    ],
)
def test_only_a_run_that_got_worse_has_experiments(tmp_path, errors, training, has_failed):
    diagnosis = diagnose(write(tmp_path / "run", errors, training=training))
    assert (bool(diagnosis.command), diagnosis.cause) == (has_failed, None)


def test_changes_that_do_not_apply_are_skipped(tmp_path):
    idle = ("census:0", "matching:share=0.1,measure-after=70000")
    config = changed(with_terms(TUNED, *idle), altered=("half-softmax", "no-clipping@70000"), num_updates=1)
    texts = [change.text for change in diagnose(write(tmp_path / "a", LATE, config)).experiments.pending]
    assert texts == [
        *("unchanged", TERM, "without --altered half-softmax"),
        *("with 24 instead of 1 iterations", "with other batches", RATE),
    ]
    half = write(tmp_path / "b", LATE, changed(TUNED, precision="float16"))
    texts = [change.text for change in diagnose(half).experiments.pending]
    assert {"in float32", "with 6 instead of 12 iterations"} <= set(texts)


@pytest.mark.parametrize(
    ("errors", "cures", "cause", "said"),
    [
        pytest.param({TERM: 1.9, RATE: 2.05}, [TERM], "semantic-v1", "the cause is", id="a rate that hides"),
        pytest.param({TERM: 2.1, RATE: 1.95}, [TERM], "semantic-v1", "the weight 1 of", id="hiding is best"),
        pytest.param({RATE: 1.7}, [RATE], "rate", "the cause is", id="a rate that learns"),
        pytest.param({RATE: 2.9, LOWER: 1.7}, [LOWER], "rate", "learning-rate 2e-05", id="in steps"),
        pytest.param({RATE: 2.0, LOWER: 2.01}, [], "", HOLDS, id="only a rate holds"),
        pytest.param({TERM: 1.9, RATE: 1.7}, [RATE, TERM], "", "Several", id="several"),
        pytest.param({"with other batches": 2.9, RATE: 2.0, LOWER: 2.0}, [], "", HOLDS, id="chance"),
        pytest.param({"unchanged": 2.1, TERM: 1.5}, [], "", "does not match", id="not again"),
        pytest.param({"unchanged": 5.5, TERM: 2.8, RATE: 2.0, LOWER: 2.0}, [], "", HOLDS, id="nearly"),
    ],
)
def test_the_conclusion_from_the_errors(tmp_path, errors, cures, cause, said):
    experiments = repeat(write(tmp_path / "run", LATE), errors)
    assert (cures_of(experiments), list(experiments.pending)) == (cures, [])
    assert [result.change.text for result in experiments.results[: len(cures)]] == cures
    assert cause in experiments.cause
    assert bool(cause) == bool(experiments.cause)
    assert said in experiments.conclusion


def test_two_harmful_terms_are_not_blamed_on_the_rate(tmp_path):
    run = write(tmp_path / "run", LATE, with_terms(TUNED, "smoothness:1"))
    both = "without semantic-v1 and smoothness"
    assert cures_of(repeat(run, {both: 1.9, RATE: 2.0, LOWER: 2.0})) == [both]


def test_unfinished_experiments_name_no_cause(tmp_path):
    run = write(tmp_path / "run", LATE)
    experiments = repeat(run, {RATE: 2.0}, rounds=1)
    assert (cures_of(experiments), experiments.cause) == ([], "")
    assert LOWER in experiments.conclusion
    assert diagnose(run).command


def test_the_terminal_the_page_and_the_report_show_the_result(tmp_path, capsys):
    run = write(tmp_path / "run", LATE)
    assert main.run(["diagnose", str(run)]) == 0
    assert f"semraft diagnose {run} --experiments" in capsys.readouterr().out
    write_report([run], tmp_path / "report.html")
    assert f".../{run.name} --experiments" in Page((tmp_path / "report.html").read_text("utf-8")).text

    repeat(run, {TERM: 1.9, RATE: 2.05})
    assert main.run(["diagnose", str(run), "--json"]) == 0
    first, second, *others = json.loads(capsys.readouterr().out)["experiments"]
    assert first == {"change": TERM, "epe": 1.9, "cures": True, "holds": True}
    assert second == {"change": RATE, "epe": 2.05, "cures": False, "holds": True}
    page = Page((run / "diagnosis.html").read_text("utf-8"))
    assert ("div", {"class": "verdict ill"}) in page.tags
    chart = json.loads(
        next(attributes["data-chart"] for _, attributes in page.tags if "data-chart" in attributes)
    )
    assert [line["y"][-1] for line in chart["lines"]] == [1.9, 2.05, *[4.0] * len(others)]
    assert chart["logarithmic"]
    assert "`" not in page.text
    assert all(part in page.text for part in ("peak 0.002", "semantic-v1: weight 1", "only holds the error"))
    assert "the loss term semantic-v1" in write_report([run], tmp_path / "report.html")


def test_a_repetition_that_fails_far_less_than_the_run_shows_no_cause(tmp_path):
    run = write(tmp_path / "run", (*HEALTHY, 3.0, 90.0, *[200.0] * 8))
    experiments = repeat(run, {RATE: 1.7}, others=3.7)
    assert (cures_of(experiments), experiments.cause) == ([], "")
    assert "unknown" in experiments.conclusion


def test_without_a_cure_the_experiments_go_back_and_then_advise(tmp_path):
    run = write(tmp_path / "run", LATE)
    assert repeat(run, {}, rounds=4).stretch[1:3] == (35_000, 65_000)
    assert "semantic-v1" in repeat(run, {TERM: 1.9}).cause
    experiments = repeat(write(tmp_path / "other", LATE), {}, rounds=16)
    assert (experiments.stretch.start, list(experiments.pending)) == (0, [])
    assert "unknown" in experiments.conclusion
    assert "semraft data check" in experiments.conclusion
