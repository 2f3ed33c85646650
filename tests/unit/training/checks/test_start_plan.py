"""A run states how it starts, and refuses weights that contradict its start step or its factor."""

from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import RunConfig, changed, load_config
from semraft.training.checks import start_plan
from semraft.training.checks.start_plan import describe_start, require_fitting_weights

OLD = "50000_raft-viper.pth"
UNSCALED = ("unscaled-mask",)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def continuing(name, start_step, stored=None, **fields):
    """Write the weights of other code, and return a run of 100,000 steps that starts from them."""
    state = semraft.raft_tiny().state_dict()
    torch.save({"semraft": 1, "arch": "tiny", "model": state} | (stored or {}), name)
    return changed(RunConfig(), model={"weights": name, "arch": "tiny"}, start_step=start_step, **fields)


def measuring(monkeypatch, ratio):
    monkeypatch.setattr(start_plan, "_try_factor", lambda *_: ratio)


def test_the_plan_has_the_weights_the_steps_the_rate_and_the_factor():
    config = continuing(OLD, 50_000, altered=UNSCALED)
    plan = describe_start(config, 60_000)
    for part in (f"{OLD} of step 50000", "50001 to 60000 of 100000", "rate 5.27e-05", "without RAFT's"):
        assert part in plan
    Path(OLD).unlink()
    assert "with RAFT's factor" in describe_start(changed(config, altered=()))


@pytest.mark.parametrize(
    ("name", "stored", "start_step", "is_refused"),
    [
        (OLD, None, 50_000, False),
        (OLD, None, 5000, True),
        (OLD, None, 0, True),
        ("latest.pth", {"step": 50_000}, 5000, True),
        ("100000_raft.pth", None, 0, False),
        ("epoch12.pth", None, 5000, False),
        ("seed42.pth", None, 5000, False),
    ],
)
def test_the_start_step_must_be_that_of_the_file(name, stored, start_step, is_refused, monkeypatch):
    measuring(monkeypatch, 1.0)
    config = continuing(name, start_step, stored)
    if not is_refused:
        return require_fitting_weights(config)
    with pytest.raises(ValueError, match="start_step=50000, or accept_weights=True"):
        require_fitting_weights(config)


@pytest.mark.parametrize(
    ("altered", "start_step", "refused"),
    [((), 0, 0.85), ((), 500, 0.85), (UNSCALED, 500, 1.18), (UNSCALED, 0, 0)],
)
def test_only_a_clear_trial_refutes_the_factor(altered, start_step, refused, monkeypatch):
    config = continuing("old.pth", start_step, altered=altered)
    for ratio in {0.85, 0.99, 1.05, 1.18} - {refused}:
        measuring(monkeypatch, ratio)
        require_fitting_weights(config)
    if refused:
        measuring(monkeypatch, refused)
        with pytest.raises(ValueError, match=r"factor 0\.25, .* by 18%.*accept_weights"):
            require_fitting_weights(config)


@pytest.mark.extended
def test_each_seed_continues_its_own_file_and_pauses(capsys):
    continuing("seed3_step-4.pt", 0, {"step": 4})
    command = (
        "train world-base --weights seed{seed}_step-4.pt --seed 3 --out run --optim.steps 9 --optim.batch 1 "
        "--data.world.size 64 72 --data.crop 64 64 --data.workers 0 --data.validation-pairs 1 "
        "--num-updates 1 --validation-updates 1 --validate-every 1 --start-step 1 --stop-after 2"
    )
    words = command.split()
    assert main.run(words) == 2
    assert "--start-step 4, or --accept-weights" in capsys.readouterr().err
    assert not Path("run").exists()
    assert main.run([*words, "--accept-weights"]) == 0
    assert "weights seed3_step-4.pt of step 4, steps 2 to 2 of 9" in capsys.readouterr().err
    assert load_config(Path("run/config.json")).model.weights == "seed3_step-4.pt"
    semraft.train("run", resume=True, stop_after=3)
    assert torch.load("run/checkpoints/last.pt")["step"] == 3
