"""docs/how-to/run-the-original-study.md, on tiny archives with the layout of the real ones."""

import json
import re
import shlex
import shutil
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest
import torch

from semraft.cli import main
from semraft.config import ModelConfig
from semraft.config.recipes import RECIPES
from semraft.models.weights import build_model
from tests.e2e.jobs import run_jobs_in_this_process
from tests.test_docs import DOCS, commands_of

pytestmark = pytest.mark.extended

PAGE = DOCS / "how-to" / "run-the-original-study.md"
TINY = shlex.split(
    "--data.crop 64 64 --data.workers 0 --optim.steps 2 --optim.batch 1 --num-updates 1 "
    "--validation-updates 1 --data.validation-pairs 2 --saved-pairs 0 --device cpu --precision float32"
)


def archive_name(dataset, file):
    """Return the archive that holds a file of the real dataset, or None if the file is not needed."""
    if dataset == "kitti":
        return "data_scene_flow.zip"
    if dataset == "virtual-kitti":
        return f"vkitti_2.0.3_{file.parts[-3]}.tar" if "frames" in file.parts else None
    if len(file.parts) != 4:
        return None
    split, kind = file.parts[:2]
    sequences, frame = "00-77" if split == "train" else "00-47", int(file.stem[-1])
    suffix = {"img": f"{sequences}_{frame}_jpg", "flow": "00-09_0_npz16"}.get(kind, f"{sequences}_{frame}")
    return f"{split}_{kind}_{suffix}.zip"


def write_archives(downloads):
    """Pack synthetic datasets into the archives that the page names, and no others."""
    downloads.mkdir()
    for dataset in ("viper", "kitti", "virtual-kitti"):
        root = downloads.parent / f"synthetic-{dataset}"
        size = ["--train", "2", "--val", "1", "--size", "96", "160"]
        assert main.run(["data", "synthesize", str(root), "--layout", dataset, *size]) == 0
        for file in sorted(path.relative_to(root) for path in root.rglob("*") if path.is_file()):
            name = archive_name(dataset, file)
            if f"`{name}`" not in PAGE.read_text():
                continue
            if name.endswith(".zip"):
                with zipfile.ZipFile(downloads / name, "a") as archive:
                    archive.write(root / file, file)
            else:
                with tarfile.open(downloads / name, "a") as archive:
                    archive.add(root / file, Path(*file.parts[-6:]))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Follow the page up to step 5, with a tiny network in place of raft-things."""
    if not shutil.which("unzip"):
        pytest.skip("needs unzip")
    folder = tmp_path_factory.mktemp("original-study")
    write_archives(folder / "downloads")
    unpack = re.search(r"^```sh\n(mkdir .*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)[1]
    subprocess.run(["sh", "-ec", unpack], cwd=folder, check=True)
    weights = build_model(ModelConfig(arch="tiny"), 1).state_dict()
    torch.save({"semraft": 1, "arch": "tiny", "model": weights}, folder / "tiny.pth")
    follow(folder, commands_of(PAGE)[:-1])
    return folder


def follow(folder, commands):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        run_jobs_in_this_process(patch)
        for command in commands:
            words = ["tiny.pth" if word == "raft-things" else word for word in command]
            trains = words[0] == "train" or words[:2] == ["study", "run"]
            assert main.run(words + (TINY if trains else [])) == 0, command


def read(path):
    return json.loads(path.read_text())


def test_the_report_has_three_seeds_and_the_curves_of_kitti(folder):
    study = folder / "studies" / "origin"
    assert read(study / "summary.json")["variants"] == {
        "viper-base": [0, 42, 1234],
        "viper-semantic-v1": [0, 42, 1234],
    }
    page = (study / "report.html").read_text()
    assert "kitti-epe over step" in page
    assert "kitti-f1 over step" in page


def test_overfit_reports_the_error_on_its_training_pairs(folder):
    study = folder / "studies" / "overfit"
    means = {(row["variant"], row["split"]): row["metrics"] for row in read(study / "summary.json")["means"]}
    for variant in ("base", "semantic-v1"):
        assert 0 < means[variant, "viper-train"]["epe"] != means[variant, "viper-val"]["epe"]
    record = read(study / "runs" / "base-seed0" / "environment.json")
    assert record["data"]["validation"]["viper-train"]["trained_on"] == 2
    assert not [warning for warning in record["warnings"] if "viper-train" in warning]


def test_the_second_stage_trains_on_every_scene(folder):
    run = folder / "runs" / "viper-then-virtual-kitti-baseline-seed0"
    (training,) = read(run / "environment.json")["data"]["train"]
    assert (folder / "data" / "vkitti2" / "Scene02").is_dir()
    assert training["pairs"] == len(list((folder / "data" / "vkitti2").rglob("Camera_0/flow_*.png")))


@pytest.mark.slow
def test_the_sequential_study_continues_each_seed_from_its_viper_run(folder):
    follow(folder, commands_of(PAGE)[-1:])
    study = folder / "studies" / "origin-sequential"
    for seed in (0, 42, 1234):
        start = study / "start" / "runs" / f"viper-base-seed{seed}"
        assert read(start / "config.json")["model"]["weights"] == "tiny.pth"
        for variant in ("base", "semantic-v1"):
            config = read(study / "runs" / f"{variant}-seed{seed}" / "config.json")
            assert config["model"]["weights"] == str(start / "checkpoints" / "last.pt")


def test_the_table_of_recipes_is_true():
    rows = re.findall(r"^\| `(\S+)` \|[^|]+\| (1e-\d) \| (0\.\d+) \|", PAGE.read_text(), re.MULTILINE)
    assert len(rows) == 4
    for name, weight_decay, gamma in rows:
        for variant in ("baseline", "semantic-v1"):
            config = RECIPES[f"{name}-{variant}"].config
            assert (config.optim.weight_decay, config.loss.gamma) == (float(weight_decay), float(gamma))
            assert (config.optim.steps, config.optim.batch, config.data.crop) == (100_000, 6, (288, 960))
