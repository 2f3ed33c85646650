"""`semraft train --profile` times the parts of a real step, and leaves no hooks or files behind."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from torch.autograd.profiler_util import FunctionEvent

from semraft.cli import main
from semraft.config import LossConfig, RunConfig, parse_term
from semraft.data.loader import training_batches
from semraft.sample import FlowBatch
from semraft.training import run_data
from semraft.training.progress import profile
from semraft.training.progress.profile import APART, BASE, READ, format_parts, parts_of
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.unit.training.tiny_run import CONFIG

TERMS = (
    "smoothness:0.1",
    "segmentation:0.5",
    "occlusion:0.5",
    "label-warp:0.3,mask=forward-backward",
    "zero-forcing:0.2",
    "matching:0.5",
)
VARIANT = replace(
    CONFIG,
    loss=LossConfig(terms=tuple(map(parse_term, TERMS))),
    model=replace(CONFIG.model, heads=("occlusion", "decoder")),
)


def batches(config: RunConfig) -> Iterator[FlowBatch]:
    datasets, weights = run_data.training_data(config.data)
    for batch, _ in training_batches(datasets, weights, config.data, config.seed, config.optim):
        yield batch


def profiled(config: RunConfig) -> dict[str, float]:
    """Profile one step."""
    state = initial_state(config, torch.device("cpu"))
    state.model.train()
    names = {*BASE, *READ, APART, *(chosen.name for chosen in config.loss.terms)}
    batch = next(batches(config))
    with (
        profile.heads_named(state.model),
        torch.profiler.profile(activities=[torch.profiler.ProfilerActivity.CPU]) as profiler,
    ):
        training_step(state, batch, config)
    return parts_of(profiler.events(), names)


@pytest.mark.extended
def test_the_parts_of_a_step() -> None:
    parts = profiled(VARIANT)
    names = [chosen.name for chosen in VARIANT.loss.terms]
    assert set(parts) == {*BASE, *names, *READ}
    assert min(parts.values()) > 0


@pytest.mark.extended
def test_gradient_surgery_is_a_part_of_its_own() -> None:
    loss = replace(VARIANT.loss, terms=VARIANT.loss.terms[:1], combine="gate")
    assert APART in profiled(replace(CONFIG, loss=loss))


def event(
    name: str, ms: float, parent: FunctionEvent | None = None, sequence_nr: int = -1, backward: bool = False
) -> FunctionEvent:
    prefix = f"{profile.BACKWARD_OP}: " if backward else ""
    made = FunctionEvent(0, prefix + name, thread=1, start_us=0, end_us=1e3 * ms, sequence_nr=sequence_nr)
    if parent is not None:
        made.set_cpu_parent(parent)
    return made


def test_a_backward_operation_counts_for_the_range_that_recorded_it() -> None:
    forward, flow_loss, backward = (event(name, ms) for name, ms in zip(BASE[:3], (10, 3, 20), strict=True))
    heads = event("heads", 2, forward)
    convolution = event("aten::conv2d", 1, heads)
    events = [
        *(forward, flow_loss, backward, heads, convolution),
        event("aten::mul", 1, forward, 1),
        event("aten::convolution", 1, convolution, 2),
        event("aten::sub", 1, flow_loss, 3),
        event("MulBackward0", 8, backward, 1, backward=True),
        event("ConvolutionBackward0", 4, backward, 2, backward=True),
        event("SubBackward0", 1, backward, 3, backward=True),
        event("torch::autograd::AccumulateGrad", 2, backward, backward=True),
        event("aten::lerp", 5),
    ]
    found = parts_of(events, {*BASE, *READ})
    assert found == pytest.approx(
        {
            "network forward": 0.008,
            "flow loss": 0.004,
            "network backward": 0.015,
            "optimiser": 0,
            "heads": 0.006,
        }
    )


def test_the_printed_profile() -> None:
    seconds = {"network forward": 3.0, "flow loss": 1.0, "network backward": 5.0, "optimiser": 1.0}
    seconds |= {"heads": 2.0, "smoothness": 4.0, "matching": 1.0}
    head, *rows, step, costs = format_parts(seconds, "wall time")
    assert head.startswith("wall time")
    assert re.findall(r"[\d.]+ (?:ms|%)", step) == ["17000.0 ms", "100.0 %"]
    assert re.findall(r"[\d.]+ (?:ms|%)", costs) == ["10000.0 ms", "50.0 %", "70.0 %"]
    assert [line.split("  ")[0] for line in rows] == list(seconds)


@pytest.mark.extended
def test_from_the_command_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(profile, "STEPS", 1)
    monkeypatch.setattr(profile, "WARM_UP_STEPS", 1)
    small = ["--data.crop", "64", "64", "--data.world.size", "64", "72", "--optim.batch", "1"]
    small += ["--num-updates", "1", "--device", "cpu", "--precision", "float32", "--data.world.scenes", "2"]
    assert main.run(["train", "world-semantic-v1", "--profile", *small]) == 0
    head, *rows, _, costs, data = capsys.readouterr().out.splitlines()
    assert head.startswith("wall time on the CPU")
    assert {line.split("  ")[0] for line in rows} == {*BASE, "matching", "semantic-v1"}
    assert all(float(number) > 0 for number in re.findall(r"([\d.]+) (?:ms|%)", costs + data))
    assert not list(tmp_path.iterdir())
    for arguments, says in (
        (["--resume", "run", "--profile"], "use --from RUN"),
        (["world-base", "--profile", "--output", "run"], "remove --output run"),
    ):
        assert main.run(["train", *arguments]) == 2
        assert says in capsys.readouterr().err


@pytest.mark.extended
def test_a_term_with_a_share_is_trained_while_it_is_profiled(monkeypatch):
    weights = []

    def record_weights(*arguments):
        weights.append(training_step(*arguments).row.pulse["weight_smoothness"])

    monkeypatch.setattr(profile, "training_step", record_weights)
    monkeypatch.setattr(profile, "STEPS", 1)
    term = parse_term("smoothness:share=0.2,measure-after=50,ramp=150")
    profile.profile(replace(CONFIG, loss=LossConfig(terms=(term,))))
    assert min(weights) > 0
