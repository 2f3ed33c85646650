"""examples/train_v1.py as a user runs it. tests/parity/test_example_script.py compares it with semraft."""

import csv
import json
import random
import runpy
import shutil
import sys
from pathlib import Path
from unittest import mock

import numpy as np
import pytest
import torch
from PIL import Image
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from semraft.cli.main import run
from tests.example_script import reads_kitti, script, synthesize
from tests.unit.results.analysis.page import Page

pytestmark = reads_kitti

TOY = "viper kitti --weights small.pth --steps 1 --batch-size 1 --crop 128 128 --workers 0"


@pytest.fixture(scope="module")
def toy_files(tmp_path_factory):
    root = tmp_path_factory.mktemp("toy")
    for layout in ("viper", "kitti"):
        synthesize(root / layout, layout, 1, 128, 136)
    torch.manual_seed(0)
    torch.save(script.raft_small().state_dict(), root / "small.pth")
    return root


@pytest.fixture
def toy(toy_files, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(toy_files, tmp_path / "toy"))


def run_script(options):
    with mock.patch.object(sys, "argv", [script.__file__, *options.split()]):
        runpy.run_path(script.__file__, run_name="__main__")


def read_curves(folder):
    events = EventAccumulator(folder).Reload()
    return {tag: {e.step: e.value for e in events.Scalars(tag)} for tag in events.Tags()["scalars"]}


@pytest.mark.extended
def test_report_evaluate_and_diagnose_read_what_the_script_writes(toy, monkeypatch, capsys):
    monkeypatch.setattr(script, "LOG_EVERY", 1)
    monkeypatch.setattr(script, "VALIDATE_EVERY", 1)
    for options in ("--out runs/v1-seed0.pth", "--out runs/base-seed0.pth --no-v1"):
        script.main(script.parse_args(f"{TOY} --steps 2 {options}".split()))
    curves = {name: read_curves(f"runs/{name}-seed0") for name in ("base", "v1")}
    assert curves["v1"].keys() - curves["base"].keys() == {"semantic_loss"}
    assert curves["v1"]["flow_loss"][1] == curves["base"]["flow_loss"][1]  # Both saw the same crop.
    assert curves["v1"]["kitti-epe"] != curves["base"]["kitti-epe"]
    capsys.readouterr()

    assert run(["report", "runs", "--out", "report.html"]) == 0
    assert '"v1"' in capsys.readouterr().out
    tags = Page(Path("report.html").read_text("utf-8")).tags
    charts = {tag["aria-label"]: json.loads(tag["data-chart"]) for _, tag in tags if "data-chart" in tag}
    for tag in ("1px", "kitti-epe", "kitti-f1"):
        drawn = {line["label"].split()[0]: line["y"] for line in charts[f"{tag} over step"]["lines"]}
        assert drawn == {name: pytest.approx(list(curves[name][tag].values()), rel=1e-3) for name in curves}

    assert run(["evaluate", "runs", "--dataset", "kitti", "--root", "kitti", "--out", "scores.csv"]) == 0
    with Path("scores.csv").open(encoding="utf-8") as file:
        rows = [row for row in csv.DictReader(file) if row["step"]]
    scored = {(row["variant"], int(row["step"])): float(row["EPE (px)"]) for row in rows}
    logged = {(name, step): epe for name in curves for step, epe in curves[name]["kitti-epe"].items()}
    assert scored == pytest.approx(logged, abs=1e-3)  # The table has three decimals.
    capsys.readouterr()

    assert run(["diagnose", "runs"]) == 0
    printed = capsys.readouterr().out
    for name in curves:
        assert f"{name}-seed0-step1.pth" in printed
        assert f"{curves[name]['kitti-epe'][2]:.2f} px" in printed


def test_each_validation_is_kept_and_the_curves_are_means(toy, monkeypatch):
    losses = iter(range(1, 6))

    def compute_loss(model, batch, with_v1):
        return next(model.parameters()).sum(), {"flow_loss": next(losses)}

    monkeypatch.setattr(script, "compute_loss", compute_loss)
    monkeypatch.setattr(script, "validate", lambda model, kitti: {"kitti-epe": 7})
    monkeypatch.setattr(script, "LOG_EVERY", 2)
    monkeypatch.setattr(script, "VALIDATE_EVERY", 4)
    script.main(script.parse_args(f"{TOY} --out v1.pth --steps 5".split()))

    curves = read_curves("v1")
    assert curves["flow_loss"] == {2: 1.5, 4: 3.5, 5: 5}
    assert curves["kitti-epe"] == {4: 7, 5: 7}
    first, second, last = (torch.load(f"v1{step}.pth").values() for step in ("-step4", "-step5", ""))
    assert all(map(torch.equal, last, second, strict=True))
    assert not all(map(torch.equal, last, first, strict=True))


def test_the_augmented_flow_and_labels_fit_the_augmented_images(monkeypatch):
    """A pixel's red and green are its place in image 1, so they show where the augmentation has put it."""
    monkeypatch.setattr(script, "ColorJitter", lambda **_: torch.clone)
    monkeypatch.setattr(script, "random", random.Random(0))
    rows, columns = torch.meshgrid(torch.arange(160), torch.arange(200), indexing="ij")
    motion = torch.tensor([20, -12]).view(2, 1, 1)
    place = torch.stack([columns, rows]) + 20
    labels = torch.where(columns < 100, 3, 24).byte()[None]
    flips, erased = set(), 0
    for _ in range(40):
        sample = {
            "flow": motion * (rows >= 80).float(),
            "valid": (rows >= 80)[None],
            "image1": torch.cat([place, 0 * labels]).byte(),
            "image2": torch.cat([place - motion, 0 * labels]).byte(),
            "labels1": labels.clone(),
            "labels2": labels.clone(),
        }
        crop = script.augment(sample, 96, 128)
        assert {tensor.shape[1:] for tensor in crop.values()} == {(96, 128)}

        # Interpolation and rounding move a color by at most one level.
        source_column, source_row = crop["image1"][:2].int() - 20
        has_other_label = crop["labels1"][0] != torch.where(source_column < 100, 3, 24)
        assert set(source_column[has_other_label].tolist()) <= {99, 100}
        assert set(source_row[crop["valid"][0] != (source_row >= 80)].tolist()) <= {79, 80}
        assert set(crop["labels1"].unique().tolist()) <= {3, 24}

        y, x = crop["valid"][0].nonzero(as_tuple=True)
        u, v = crop["flow"][:, y, x].round().long()
        seen = (x + u >= 0) & (x + u < 128) & (y + v >= 0) & (y + v < 96)
        is_erased = crop["labels2"].eq(script.UNLABELED).float()
        near_erased = torch.nn.functional.max_pool2d(is_erased, 3, stride=1, padding=1)[0].bool()
        y2, x2 = (y + v)[seen], (x + u)[seen]
        difference = crop["image2"][:, y2, x2].int() - crop["image1"][:, y[seen], x[seen]].int()
        assert (difference[:, ~near_erased[y2, x2]].abs() <= 2).all()
        flips |= set(zip(u.sign().tolist(), v.sign().tolist(), strict=True))
        erased += bool(is_erased.any())
    assert flips == {(1, -1), (-1, -1), (1, 1), (-1, 1)}
    assert 0 < erased < 40


def test_a_crop_without_valid_pixels_has_no_loss():
    flows = [torch.randn(2, 2, 4, 6)]
    labels, valid = torch.ones(2, 1, 4, 6), torch.zeros(2, 1, 4, 6, dtype=torch.bool)
    assert script.flow_loss(flows, torch.zeros(2, 2, 4, 6), valid) == 0
    assert script.v1_loss(flows, labels, labels, valid) == 0


def truncate(path):
    path.write_bytes(path.read_bytes()[:200])


def write_colors(path):
    Image.fromarray(np.zeros((128, 136, 3), np.uint8)).save(path)


def write_another_size(path):
    Image.fromarray(np.zeros((64, 64), np.uint8)).save(path)


@pytest.mark.parametrize(
    ("file", "change", "named"),
    [
        ("viper/train/cls/001/001_00011.png", Path.unlink, r"001_00011\.png.*--no-v1"),
        ("viper/train/cls/001/001_00010.png", write_colors, r"001_00010\.png.*palette"),
        ("viper/train/img/001/001_00011.jpg", write_another_size, r"001_00011\.jpg.*size"),
        ("viper/train/flow/001/001_00010.npz", truncate, r"001_00010\.npz"),
        ("viper/train/flow", shutil.rmtree, "viper has no pairs"),
        ("kitti/training/image_2/000000_11.png", Path.unlink, "kitti has incomplete pairs"),
        ("kitti/training/flow_occ/000000_10.png", truncate, "kitti has an unreadable file"),
        ("kitti/training", shutil.rmtree, "kitti.*image_2"),
        ("small.pth", truncate, r"--weights small\.pth.*semraft convert"),
    ],
)
def test_a_bad_file_gets_one_line(file, change, named, toy):
    change(Path(file))
    with pytest.raises(SystemExit, match=rf"\Aerror: .*{named}.*\Z"):
        run_script(f"{TOY} --out v1.pth")


@pytest.mark.parametrize(
    "option", ["--out small.pth", "--out v1.safetensors", "--out viper", "--crop 64 96", "--device cuda"]
)
def test_a_bad_option_is_named(option, toy, capsys):
    with pytest.raises(SystemExit, match=r"^2$"):
        run_script(f"{TOY} --out v1.pth {option}")
    assert option.split()[0] in capsys.readouterr().err.splitlines()[-1]
