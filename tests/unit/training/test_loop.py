"""The training loop in this process: the network's inputs, and the state that a resumed run restores."""

import json
import signal
from collections.abc import Generator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch

import semraft
from semraft import distributed
from semraft.config import load_config
from semraft.data.loader import TrainingBatch, training_batches
from semraft.distributed import OutOfTime, Processes, TrainingStopped
from semraft.evaluation.evaluate import Evaluation
from semraft.losses.objective import Objective, objective
from semraft.models.raft import RAFT
from semraft.models.weights import build_model
from semraft.training import loop, session, state, step
from semraft.training.monitor import step_stats
from semraft.training.request import RunRequest
from semraft.training.step import StepResult
from tests.systems import handling
from tests.unit.training.tiny_run import CONFIG, Killed, last, two_batches, validated_at


@pytest.mark.usefixtures("scaled")
def test_a_resumed_run_takes_up_optimiser_schedule_scaler_and_window(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(step_stats, "LINES", 1)
    whole, cut_short = tmp_path / "whole", tmp_path / "cut-short"
    loop.train(RunRequest(CONFIG, whole))

    with pytest.raises(Killed):
        loop.train(RunRequest(CONFIG, cut_short, open_batches=two_batches))
    assert last(cut_short)["step"] == 2
    loop.train(RunRequest(CONFIG, cut_short, resume=True))

    expected, found = last(whole), last(cut_short)
    assert expected["scaler"]["scale"] == 2.0**9  # The scale doubled once, at step 3.
    assert found["scaler"] == expected["scaler"]
    groups = [state["optimizer"]["param_groups"][0] for state in (expected, found)]
    assert groups[0]["lr"] == groups[1]["lr"]
    moments = [state["optimizer"]["state"] for state in (expected, found)]
    assert moments[0].keys() == moments[1].keys() != set()
    for number, values in moments[0].items():
        assert float(values["step"]) == 4
        assert all(torch.equal(value, moments[1][number][name]) for name, value in values.items())
    assert all(torch.equal(value, found["model"][name]) for name, value in expected["model"].items())
    assert (cut_short / "metrics.jsonl").read_text("utf-8") == (whole / "metrics.jsonl").read_text("utf-8")
    assert (cut_short / "pulse.jsonl").read_text("utf-8") == (whole / "pulse.jsonl").read_text("utf-8")
    assert json.loads((whole / "pulse.jsonl").read_text("utf-8"))["seen_samples"] == 4


@pytest.mark.extended
def test_other_ranks_do_not_accumulate_statistics(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept: list[int] = []

    def counted(state: state.TrainingState, *arguments: Any) -> StepResult:
        kept.append(len(state.statistics))
        return step.training_step(state, *arguments)

    monkeypatch.setattr(distributed, "join_processes", lambda device: Processes(rank=1, count=2))
    data = replace(CONFIG.data, validation_pairs=2)
    config = replace(CONFIG, data=data, optim=replace(CONFIG.optim, batch=2))
    loop.train(RunRequest(config, tmp_path / "run", step=counted))
    assert kept == [0, 0, 0, 0]
    assert not (tmp_path / "run").exists()


@pytest.mark.slow
def test_a_run_from_given_weights_is_validated_before_its_first_step(tmp_path: Path) -> None:
    weights, run = tmp_path / "start.pt", tmp_path / "run"
    begun = build_model(CONFIG.model, 0).state_dict()
    torch.save({"semraft": 1, "arch": "tiny", "model": begun}, weights)
    config = replace(CONFIG, model=replace(CONFIG.model, weights=str(weights)))
    loop.train(RunRequest(config, run))
    loop.train(RunRequest(replace(config, validate_start=False), tmp_path / "one-of-many"))
    weights.unlink()
    assert validated_at(run) == [0, 4]
    assert validated_at(tmp_path / "one-of-many") == [4]
    kept = torch.load(run / "checkpoints" / "step-000000.pt", weights_only=True)
    assert all(torch.equal(value, begun[name]) for name, value in kept["model"].items())
    recorded = load_config(run / "config.json")
    assert recorded.model.batch_norm == "freeze"
    loop.train(RunRequest(replace(recorded, optim=replace(recorded.optim, steps=5)), run, resume=True))
    assert last(run)["step"] == 5
    assert validated_at(run) == [0, 4, 5]
    loop.train(RunRequest(replace(CONFIG, optim=replace(CONFIG.optim, steps=1)), tmp_path / "from-scratch"))
    assert validated_at(tmp_path / "from-scratch") == [1]


@pytest.mark.extended
@pytest.mark.parametrize("with_scaler", [False, True])
def test_a_loss_that_is_not_finite_moves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, with_scaler: bool
) -> None:
    if with_scaler:
        request.getfixturevalue("scaled")

    def broken(*arguments: Any) -> Objective:
        losses = objective(*arguments)
        return Objective(total=losses.total * torch.nan, values=losses.values)

    monkeypatch.setattr(step, "objective", broken)
    with pytest.raises(TrainingStopped, match="not finite at step 1, samples train/"):
        loop.train(RunRequest(CONFIG, tmp_path / "run"))
    assert not (tmp_path / "run" / "checkpoints" / "last.pt").exists()


@pytest.mark.extended
def test_the_network_is_trained_from_frame_1_to_frame_2(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    loaded: list[TrainingBatch] = []
    seen: list[tuple[torch.Tensor, torch.Tensor]] = []

    def kept(*arguments: Any) -> Generator[TrainingBatch]:
        for batch in training_batches(*arguments):
            loaded.append(batch)
            yield batch

    def watched(*arguments: Any) -> RAFT:
        model = build_model(*arguments)
        model.register_forward_pre_hook(
            lambda module, inputs: seen.append((inputs[0], inputs[1])) if module.training else None
        )
        return model

    monkeypatch.setattr(state, "build_model", watched)
    loop.train(RunRequest(CONFIG, tmp_path / "run", open_batches=kept))
    assert len(seen) == len(loaded) == 4
    for (first, second), (batch, _) in zip(seen, loaded, strict=True):
        assert torch.equal(first, batch.image1)
        assert torch.equal(second, batch.image2)
        assert not torch.equal(first, second)


@pytest.mark.extended
def test_heads_change_nothing_that_variants_of_a_seed_share(tmp_path: Path) -> None:
    """Otherwise runs with and without heads could not be compared seed by seed."""
    records = []
    for name, heads, conditioning in (("without", (), "none"), ("with", ("occlusion", "decoder"), "decoder")):
        model = replace(CONFIG.model, heads=heads, conditioning=conditioning)
        config = replace(CONFIG, model=model, optim=replace(CONFIG.optim, steps=1))
        loop.train(RunRequest(config, tmp_path / name))
        records.append(json.loads((tmp_path / name / "environment.json").read_text("utf-8"))["fingerprints"])
    assert records[0] == records[1]
    assert set(records[0]) == {"initial_weights", "sample_order", "first_batches"}


@pytest.mark.extended
def test_resuming_after_every_step_equals_an_uninterrupted_run(tmp_path: Path) -> None:
    config = replace(CONFIG, optim=replace(CONFIG.optim, steps=3, ema=0.9), validate_every=2, log_every=2)
    whole, sittings = tmp_path / "whole", tmp_path / "sittings"
    loop.train(RunRequest(config, whole))
    for step_number in (1, 2):
        with pytest.raises(OutOfTime, match=rf"after step {step_number} .*--resume {sittings}`$"):
            loop.train(RunRequest(config, sittings, resume=step_number > 1, max_minutes=0.0))
        assert last(sittings)["step"] == step_number
    loop.train(RunRequest(config, sittings, resume=True, max_minutes=0.0))
    expected, found = last(whole), last(sittings)
    for key in ("model", "unaveraged"):
        assert expected[key].keys() == found[key].keys() != set()
        assert all(torch.equal(value, found[key][name]) for name, value in expected[key].items())
    assert (sittings / "metrics.jsonl").read_text("utf-8") == (whole / "metrics.jsonl").read_text("utf-8")


@pytest.mark.extended
def test_a_run_stops_at_its_time_limit(tmp_path: Path) -> None:
    """Each step takes 20 seconds on the fake clock."""
    times_s = iter([100.0, 120.0, 140.0, 160.0, 180.0])
    with pytest.raises(OutOfTime, match=r"stopped after step 3"):
        loop.train(RunRequest(CONFIG, tmp_path / "run", max_minutes=1.0, clock=lambda: next(times_s)))


@pytest.mark.extended
def test_the_averaged_weights_are_validated_and_saved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scored: list[dict[str, torch.Tensor]] = []

    def watched(model: RAFT, *arguments: Any) -> dict[str, Evaluation]:
        scored.append({name: value.clone() for name, value in model.state_dict().items()})
        return {}

    monkeypatch.setattr(session, "validate", watched)
    loop.train(RunRequest(replace(CONFIG, optim=replace(CONFIG.optim, ema=0.9)), tmp_path / "run"))
    checkpoint = last(tmp_path / "run")
    loaded = semraft.load(tmp_path / "run" / "checkpoints" / "last.pt").state_dict()
    for name, value in scored[-1].items():
        assert torch.equal(loaded[name], value)
        assert torch.equal(checkpoint["model"][name], value)
    assert any(not torch.equal(value, loaded[name]) for name, value in checkpoint["unaveraged"].items())


@pytest.mark.extended
def test_the_average_of_a_fine_tuning_begins_with_the_given_weights(tmp_path: Path) -> None:
    """The warm-up for random weights would give them a weight of 2 / 11 after one step, instead of 0.9."""
    start = build_model(CONFIG.model, 5).state_dict()
    torch.save({"semraft": 1, "arch": CONFIG.model.arch, "model": start}, tmp_path / "start.pt")
    given = replace(CONFIG.model, weights=str(tmp_path / "start.pt"))
    loop.train(
        RunRequest(
            replace(CONFIG, model=given, optim=replace(CONFIG.optim, steps=1, ema=0.9)), tmp_path / "run"
        )
    )
    checkpoint = last(tmp_path / "run")
    for name, value in checkpoint["unaveraged"].items():
        if value.is_floating_point():
            expected = 0.9 * start[name] + 0.1 * value
            torch.testing.assert_close(checkpoint["model"][name], expected, rtol=1e-5, atol=1e-6)
    assert any(not torch.equal(value, start[name]) for name, value in checkpoint["unaveraged"].items())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_request_to_stop_that_comes_twice_is_one(number: signal.Signals) -> None:
    """A terminal or SLURM signals every process, and torchrun forwards the same signal again."""
    with handling(number, signal.SIG_DFL), session.asked_to_stop(Processes(rank=1, count=2)) as asked:
        assert not asked()
        for _ in range(2):
            signal.raise_signal(number)
        assert asked()
    with handling(number, signal.SIG_DFL), session.asked_to_stop(Processes()) as asked:
        signal.raise_signal(number)
        assert asked()
        with pytest.raises(KeyboardInterrupt) if number == signal.SIGINT else nullcontext():
            signal.raise_signal(number)
