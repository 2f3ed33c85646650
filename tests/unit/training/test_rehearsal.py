"""A run that enters its schedule from weights, and terms that are measured before the first step."""

import json
from dataclasses import replace

import pytest
import torch

from semraft.cli.main import run
from semraft.config import changed
from semraft.config.loss_warmup import without_loss_warmup
from semraft.data.loader import training_batches
from semraft.results.diagnosis.record import read_record
from semraft.training import loop
from semraft.training.request import RunRequest
from semraft.training.step import training_step
from tests.unit.training.tiny_run import Killed, config_of, last, validated_at

START = 10
WHOLE = changed(
    config_of("smoothness:share=0.2,ramp=4", "census:0.1,schedule=decay", steps=14),
    optim={"ema": 0.5},
    validate_every=2,
)


def lines_of(path):
    return [json.loads(line) for line in path.read_text("utf-8").splitlines()]


def training_lines(folder):
    return {line["step"]: line for line in lines_of(folder / "metrics.jsonl") if line["split"] == "train"}


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """Train a whole run, and one that enters at START with only its weights."""
    folder = tmp_path_factory.mktemp("entering")
    whole = loop.train(RunRequest(WHOLE, folder / "whole"))
    weights = folder / "weights.safetensors"
    checkpoint = whole / "checkpoints" / f"step-{START:06d}.pt"
    assert run(["convert", str(checkpoint), str(weights)]) == 0
    config = changed(WHOLE, model={"weights": str(weights)}, start_step=START)
    seen = []

    def step(state, batch, *arguments):
        moments = state.optimizer.state.values()
        sums = [sum(float(each[name].abs().sum()) for each in moments) for name in ("exp_avg", "exp_avg_sq")]
        seen.append((state.step + 1, sums, [weight.detach().clone() for weight in state.trained]))
        return training_step(state, batch, *arguments)

    return whole, loop.train(RunRequest(config, folder / "entered", step=step)), config, seen


@pytest.mark.extended
def test_an_entered_run_continues_the_schedules(runs):
    whole, entered, *_ = runs
    expected, logged = training_lines(whole), training_lines(entered)
    assert list(logged) == [11, 12, 13, 14]
    assert validated_at(entered) == [10, 12, 14]
    (measured,) = lines_of(entered / "weights.jsonl")
    assert measured["step"] == START
    for step, line in logged.items():
        assert line["learning_rate"] == expected[step]["learning_rate"]
        assert line["census_loss_weight"] == expected[step]["census_loss_weight"]
        assert line["smoothness_loss_weight"] == pytest.approx(measured["weight"] * min((step - 8) / 4, 1))
    pulses = [read_record(folder).pulse.between(11, 14) for folder in (whole, entered)]
    assert pulses[0].get("true_length_px").tolist() == pulses[1].get("true_length_px").tolist()
    assert not pulses[1].get("optimizer_steps_missing").any()


@pytest.mark.extended
def test_the_moments_are_estimated_without_changing_the_weights(runs):
    _, entered, _, seen = runs
    *rehearsed, (first_step, (momentum, squares), first_weights) = seen[:-3]
    assert first_step == START + 1
    assert momentum == 0 < squares
    assert all(all(map(torch.equal, weights, first_weights, strict=True)) for *_, weights in rehearsed)
    assert {int(moments["step"]) for moments in last(entered)["optimizer"]["state"].values()} == {START + 4}
    environment = json.loads((entered / "environment.json").read_text("utf-8"))
    assert environment["entry"] == {"after_step": START, "moment_batches": START}


@pytest.mark.extended
@pytest.mark.parametrize(
    "batches", [12, pytest.param(21, marks=pytest.mark.slow)], ids=["in the rehearsal", "after it"]
)
def test_an_entered_run_resumes_exactly(runs, tmp_path, batches):
    _, entered, config, _ = runs
    remaining = iter(range(batches))

    def until_killed(*arguments):
        for batch in training_batches(*arguments):
            if next(remaining, None) is None:
                raise Killed
            yield batch

    with pytest.raises(Killed):
        loop.train(RunRequest(config, tmp_path, open_batches=until_killed))
    loop.train(RunRequest(config, tmp_path, resume=True))
    for name in ("model", "unaveraged"):
        torch.testing.assert_close(last(tmp_path)[name], last(entered)[name], rtol=0, atol=0)
    for name in ("metrics.jsonl", "weights.jsonl"):
        assert lines_of(tmp_path / name) == lines_of(entered / name)


@pytest.mark.extended
def test_without_its_warmup_a_share_acts_in_the_first_step(tmp_path):
    config = without_loss_warmup(config_of("smoothness:share=0.2,measure-after=500,ramp=100", steps=1))
    loop.train(RunRequest(replace(config, validate_start=False), tmp_path))
    (measured,) = lines_of(tmp_path / "weights.jsonl")
    assert training_lines(tmp_path)[1]["smoothness_loss_weight"] == pytest.approx(measured["weight"])
    assert measured["weight"] > 0
    assert {int(moments["step"]) for moments in last(tmp_path)["optimizer"]["state"].values()} == {1}


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--start-step 6 --weights small", "--optim.steps"),
        ("--start-step 3", "--model.weights"),
        ("--start-step 3 --weights small --stop-after 2", "after 3"),
        ("--stop-after 3 --validate-every 500", "such as 6"),
        ("--stop-after 3 --validate-every 2", "such as 4"),
    ],
)
def test_a_span_outside_the_run_is_refused(tmp_path, capsys, options, named):
    assert run(["train", "world-base", "--optim.steps", "6", "--out", str(tmp_path), *options.split()]) == 2
    assert named in capsys.readouterr().err
