"""`semraft diagnose` reads each path by what it holds, and checks the upsampling of checkpoints."""

import json
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from safetensors.torch import save_file

from semraft.cli.main import run
from semraft.evaluation import upsampling
from semraft.models.layouts import build_empty_model, revert
from tests.unit.results.diagnosis.made_runs import pulse, write_run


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
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    if arch == "tiny":
        torch.save({"semraft": 1, "arch": arch, "model": model.state_dict()}, name)
    else:
        state = revert(model.state_dict(), "princeton", arch)
        torch.save({f"module.{key}": value for key, value in state.items()}, name)
    return name


@pytest.mark.extended
def test_only_the_collapsed_checkpoint_of_a_series_is_named(capsys):
    files = save("50000_raft-viper.pth", "large"), save("60000_raft-viper.pth", "large", 900, 18)
    assert run(["diagnose", *files, "--json"]) == 0
    before, after = json.loads(capsys.readouterr().out)["checkpoints"]
    assert (before["findings"], before["causes"]) == (["flat-upsampling"], ["untrained-mask"])
    assert before["upsampling"] == pytest.approx(
        {"top_logit": 0, "mean_logit": 0, "top_weight": 1 / 9, "unscaled_top_weight": 1 / 9}
    )
    assert after["causes"] == ["upsampling-collapse"]
    assert after["upsampling"] == pytest.approx(
        {"top_logit": 918, "mean_logit": 902, "top_weight": 1, "unscaled_top_weight": 1}
    )


@pytest.mark.parametrize(
    ("shift", "lead", "causes"),
    [
        (600, 2, ["upsampling-collapse"]),
        (8, 360, ["upsampling-collapse"]),  # The mean is 48, as at step 4000 of the collapse of RAFT large.
        (-60, 240, ["rate-too-high"]),  # Large updates spread the logits, and lower their mean.
        (0.2, 2, []),
    ],
)
def test_the_mean_logit_of_one_checkpoint_points_to_the_softmax(capsys, shift, lead, causes):
    assert diagnose(capsys, save("a.pt", shift=shift, lead=lead))["checkpoints"][0]["causes"] == causes


def test_a_collapse_on_own_images_comes_with_its_remedy(capsys, rng):
    for name in ("1.png", "2.png"):
        Image.fromarray(rng.integers(0, 256, (67, 75, 3), dtype="uint8")).save(name)
    assert run(["diagnose", save("a.pt", shift=50, lead=20), "--images", "1.png", "2.png"]) == 0
    printed = capsys.readouterr().out
    assert all(text in printed for text in ("1.png", "upsampling-collapse", "mask.float()"))


def test_a_network_without_a_mask_is_not_measured(capsys):
    assert run(["diagnose", "small", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["checkpoints"][0]["upsampling"] is None


def test_a_corrupt_checkpoint_is_skipped_in_a_series(capsys):
    Path("cut.pth").write_bytes(Path(save("a.pt")).read_bytes()[:999])
    assert run(["diagnose", "cut.pth", "gone.pth", "a.pt"]) == 1
    printed = capsys.readouterr()
    gone, cut = printed.err.splitlines()
    assert "cut.pth" in cut
    assert "gone.pth does not exist" in gone
    assert "a.pt" in printed.out


def diagnose(capsys, *paths):
    assert run(["diagnose", *paths, "--json"]) == 0
    return json.loads(capsys.readouterr().out)


@pytest.mark.extended
def test_a_folder_shows_a_runaway_in_the_order_of_its_steps(capsys):
    for step, shift in {5000: 0.5, 20000: 4, 100000: 9}.items():
        save(f"out/checkpoints/{step}_v1.pth", shift=shift, lead=2)
    save("out/checkpoints/7000_base.pth", shift=4, lead=2)
    Path("out/config.json").write_text('{"lr": 0.1}', "utf-8")
    rows = diagnose(capsys, "out")["checkpoints"]
    assert [row["step"] for row in rows] == [5000, 20000, 100000, 7000]
    assert [row["findings"] for row in rows] == [[], ["rising-logits"], ["rising-logits"], []]


@pytest.mark.extended
def test_runs_and_files_are_diagnosed_by_their_kind(capsys):
    write_run(Path("runs/good"), pulses=pulse())
    write_run(Path("runs/bad"), pulses=pulse({"rate_ratio": 30.0}))
    save("runs/bad/checkpoints/last.pt")
    Path("runs/train.log").write_text("text", "utf-8")
    Path("runs/snapshot").mkdir()
    Path("runs/snapshot/config.json").write_text("{}", "utf-8")
    state = build_empty_model("tiny").state_dict()
    save_file({name: value.contiguous() for name, value in state.items()}, "runs/snapshot/model.safetensors")
    for paths in (["runs"], sorted(map(str, Path("runs").iterdir()))):
        found = diagnose(capsys, *paths)
        assert [row["state"] for row in found["runs"]] == ["worse", "healthy"]
        assert [Path(row["checkpoint"]).name for row in found["checkpoints"]] == ["model.safetensors"]


@pytest.mark.extended
def test_a_further_head_is_left_out_and_another_network_is_refused(capsys):
    state = torch.load(save("a.pt", lead=20))["model"]
    head = {f"seg_head.{layer}.weight": torch.zeros(2) for layer in range(4)}
    torch.save({"model": state | head, "global_step": 70}, "joint.pth")
    (row,) = diagnose(capsys, "joint.pth")["checkpoints"]
    assert (row["left_out"], row["step"]) == (list(head), 70)
    assert "saturated-upsampling" in row["findings"]
    torch.save(state | head | {name: torch.zeros(2) for name in state if "gate" in name}, "other.pth")
    assert run(["diagnose", "other.pth"]) == 2
    error = capsys.readouterr().err
    assert "cannot measure" in error
    assert "--plugin" not in error


def test_large_frames_are_measured_on_their_center(monkeypatch, rng):
    monkeypatch.setattr(upsampling, "MAX_SIZE", (64, 72))
    center = rng.integers(0, 256, (64, 72, 3), dtype="uint8")
    frame = np.pad(center, ((8, 8), (20, 20), (0, 0)))
    model = build_empty_model("tiny")
    whole, cropped = (upsampling.measure_upsampling(model, [(image, image)]) for image in (frame, center))
    assert whole == cropped


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["a.pt", "--out", "page.html"], "--out"),
        (["run", "--images", "1.png", "2.png"], "--images"),
        (["run", "a.pt", "--out", "page.html"], "--out"),
        ([], "run"),
        (["runs/gone", "--checks"], "runs/gone does not exist"),
        (["*.pth"], "pass the folder"),
        (["run/config.json"], "neither a run nor"),
    ],
)
def test_wrong_paths_and_options_are_refused(capsys, arguments, named):
    save("a.pt")
    write_run(Path("run"), pulses=pulse())
    assert run(["diagnose", *arguments]) == 2
    assert named in capsys.readouterr().err


def test_the_top_weight_is_also_given_without_the_factor(capsys):
    assert run(["diagnose", save("a.pt", lead=1.25)]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    assert f"none - {np.exp(5) / (np.exp(5) + 8):.2f}" in printed
    assert "factor 0.25" in printed
    assert "a.pt are saturated" in printed
