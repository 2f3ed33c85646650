"""An extended run follows its new plan whenever it was extended, and its files record the extension."""

import json
import math
import re
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from semraft.cli import main
from semraft.config import RunConfig, load_config, parse_term
from semraft.config.run import LossConfig
from semraft.distributed import OutOfTime
from semraft.training import loop
from semraft.training.request import RunRequest
from tests.unit.training.tiny_run import CONFIG, last, validated_at

pytestmark = pytest.mark.extended

PLANNED = replace(
    CONFIG,
    optim=replace(CONFIG.optim, steps=3, ema=0.9),
    loss=LossConfig(terms=(parse_term("matching:0.5,schedule=decay"),)),
    log_every=2,
)


def extended(config: RunConfig) -> RunConfig:
    return replace(config, optim=config.optim.extended(2, peak=5e-4))


def extend_in_sittings(run: Path, minutes: float) -> None:
    """Extend a run in jobs of the given length. Later jobs read the new plan from the run's folder."""
    config = extended(load_config(run / "config.json"))
    while True:
        try:
            loop.train(RunRequest(config, run, resume=True, max_minutes=minutes))
        except OutOfTime:
            config = load_config(run / "config.json")
        else:
            return


@pytest.mark.slow
def test_a_run_is_the_same_whenever_it_was_extended(tmp_path: Path) -> None:
    planned, finished, stopped = (tmp_path / name for name in ("planned", "finished", "stopped"))
    loop.train(RunRequest(extended(PLANNED), planned))
    loop.train(RunRequest(PLANNED, finished))
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(PLANNED, stopped, max_minutes=0.0))
    for run, minutes in ((finished, math.inf), (stopped, 0.0)):
        extend_in_sittings(run, minutes)
        expected, found = last(planned), last(run)
        assert found["step"] == 5
        for key in ("model", "unaveraged"):
            assert all(torch.equal(value, found[key][name]) for name, value in expected[key].items())
        moments = [saved["optimizer"]["state"] for saved in (expected, found)]
        for number, values in moments[0].items():
            assert all(torch.equal(value, moments[1][number][name]) for name, value in values.items())
        assert (run / "metrics.jsonl").read_text("utf-8") == (planned / "metrics.jsonl").read_text("utf-8")
        assert load_config(run / "config.json") == load_config(planned / "config.json")
    assert validated_at(finished) == [3, 5]


def test_extended_twice_from_the_command_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run = tmp_path / "run"
    loop.train(RunRequest(replace(CONFIG, optim=replace(CONFIG.optim, steps=1), log_every=1), run))
    extend = ["train", "--resume", str(run), "--extend"]
    assert main.run([*extend, "2", "--max-minutes", "0"]) == main.OUT_OF_TIME
    assert "from 1 to 3 steps" in capsys.readouterr().err
    assert main.run([*extend, "2"]) == 2
    assert re.search(
        f"step 2 .*extension to 3.*`semraft train --resume {re.escape(str(run))}`", capsys.readouterr().err
    )
    assert main.run(["train", "--resume", str(run)]) == 0
    assert main.run([*extend, "1", "--peak", "1e-5"]) == 0

    optim = load_config(run / "config.json").optim
    assert (optim.steps, optim.restarts) == (4, ((1, 1e-3), (3, 1e-5)))
    extensions = json.loads((run / "environment.json").read_text("utf-8"))["extensions"]
    assert [(entry["after_step"], entry["steps"]) for entry in extensions] == [(1, 3), (3, 4)]
    assert all({"started", "torch", "commit", "device"} <= entry.keys() for entry in extensions)
    curves = EventAccumulator(str(run)).Reload()
    assert [event.step for event in curves.Scalars("flow_loss")] == [1, 2, 3, 4]
    rates = [event.value for event in curves.Scalars("learning_rate")]
    assert rates == pytest.approx([optim.rate_at(step) for step in range(4)])


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--extend", "--extend is ''"),
        ("--extend 0", "--extend is '0'"),
        ("--extend 2.5", "--extend is '2.5'"),
        ("--extend 2 --peak 0", "--peak is '0'"),
        ("--extend 2 --seed 3", "remove --seed 3"),
        ("--extend 2", "no checkpoint"),
        ("--optim.steps 100030", "remove --optim.steps 100030, and add steps with --extend"),
        ("--optim.steps=100030 --seed 3", "remove --optim.steps=100030 --seed 3"),
        ("--optim.steps 30", "remove --optim.steps 30"),
    ],
)
def test_an_extension_that_can_not_be(
    options: str, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "config.json").write_text(json.dumps({}))
    assert main.run(["train", "--resume", str(tmp_path), *options.split()]) == 2
    assert said in capsys.readouterr().err
