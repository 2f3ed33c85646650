"""`semraft diagnose` finds a collapsed upsampling in the checkpoints of other training code."""

import json
from pathlib import Path

import pytest
import torch
from PIL import Image

from semraft.cli.main import run
from semraft.evaluation import upsampling
from semraft.models.layouts import build_empty_model, revert


@pytest.fixture(autouse=True)
def in_small_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(upsampling, "SYNTHETIC_SIZE", (64, 72))
    monkeypatch.setattr(upsampling, "SYNTHETIC_PAIRS", 1)


def save(name, arch="tiny", shift=0.0, lead=0.0):
    """Save a network whose nine logits all equal `shift`, except that one is higher by `lead`."""
    model = build_empty_model(arch)
    last = model.mask_head.layers[-1].requires_grad_(False)
    last.weight.zero_()
    last.bias.fill_(4 * shift)[:64] += 4 * lead
    if arch == "tiny":
        torch.save({"semraft": 1, "arch": arch, "model": model.state_dict()}, name)
    else:
        state = revert(model.state_dict(), "princeton", arch)
        torch.save({f"module.{key}": value for key, value in state.items()}, name)
    return name


@pytest.mark.extended
def test_only_the_collapsed_checkpoint_of_a_series_is_named(capsys):
    files = save("50000_raft-viper.pth", "large", shift=900), save("60000_raft-viper.pth", "large", 900, 18)
    assert run(["diagnose", *files, "--json"]) == 0
    before, after = json.loads(capsys.readouterr().out)["checkpoints"]
    assert before["causes"] == []
    assert before["upsampling"] == pytest.approx({"top_logit": 900, "mean_logit": 900, "top_weight": 1 / 9})
    assert after["causes"] == ["upsampling-collapse"]
    assert after["upsampling"] == pytest.approx({"top_logit": 918, "mean_logit": 902, "top_weight": 1})


def test_large_logits_alone_are_not_called_a_collapse(capsys):
    assert run(["diagnose", save("a.pt", shift=2000, lead=2)]) == 0
    printed = capsys.readouterr().out
    assert "2002.0" in printed
    assert "upsampling-collapse" not in printed


def test_a_collapse_on_own_images_comes_with_its_remedy(capsys, rng):
    for name in ("1.png", "2.png"):
        Image.fromarray(rng.integers(0, 256, (67, 75, 3), dtype="uint8")).save(name)
    assert run(["diagnose", save("a.pt", lead=20), "--images", "1.png", "2.png"]) == 0
    printed = capsys.readouterr().out
    assert all(text in printed for text in ("1.png", "upsampling-collapse", "mask.float()"))


def test_a_network_without_a_mask_is_not_measured(capsys):
    assert run(["diagnose", "small", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["checkpoints"][0]["upsampling"] is None


def test_a_corrupt_checkpoint_is_skipped_in_a_series(capsys):
    Path("cut.pth").write_bytes(Path(save("a.pt")).read_bytes()[:999])
    assert run(["diagnose", "cut.pth", "gone.pth", "a.pt"]) == 1
    printed = capsys.readouterr()
    cut, gone = printed.err.splitlines()
    assert "cut.pth" in cut
    assert "gone.pth" in gone
    assert "a.pt" in printed.out


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["a.pt", "--out", "page.html"], "--out"),
        ([".", "--images", "1.png", "2.png"], "--images"),
        ([], "run"),
    ],
)
def test_options_of_the_other_form_are_refused(capsys, arguments, named):
    save("a.pt")
    assert run(["diagnose", *arguments]) == 2
    assert named in capsys.readouterr().err
