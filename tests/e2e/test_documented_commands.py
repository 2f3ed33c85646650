"""The documented commands that need public datasets or long runs, shortened and run on synthetic data."""

import glob
import re
import shlex
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from semraft.cli import main
from semraft.config import ModelConfig
from semraft.models.weights import build_model
from tests.manual import DOCS, SHORT_RUN, commands_of
from tests.unit.data.datasets.camvid_tree import save_camvid
from tests.unit.evaluation.export.benchmark_frames import FRAMES, make_frames

LESS = shlex.split(f"{SHORT_RUN} --num-updates 1")
MORE_OF = {"train": LESS, "predict": ["--num-updates", "1"], "submit": ["--num-updates", "1", "--partial"]}
STANDS_FOR = {"/data": "data/viper", "ROOT": "data/kitti2015", "20000": "1"}
"""Replacements for words of the pages. Other paths below /data become relative paths."""
RESUME = "Resume and extend a run"
DIAGNOSE = "Find out why a run got worse"
SUBMIT = "Submit to a benchmark"


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write datasets, benchmark frames and weights under the names that the pages use."""
    folder = tmp_path_factory.mktemp("made")
    for layout, name in (("viper", "viper"), ("kitti", "kitti2015"), ("virtual-kitti", "vkitti2")):
        pairs = ["--train", "2", "--val", "1", "--size", "96", "160"]
        assert main.run(["data", "synthesize", str(folder / "data" / name), "--layout", layout, *pairs]) == 0
    save_camvid(folder / "data" / "camvid")
    for benchmark in FRAMES:
        name = {"kitti": "kitti2015", "kitti-2012": "kitti2012"}.get(benchmark, benchmark)
        make_frames(folder / "data" / name, benchmark)
    for first in list((folder / "data" / "sintel").rglob("frame_0001.png")):  # A warm start needs two pairs.
        shutil.copy(first, first.with_name("frame_0003.png"))
    (folder / "my-frames").mkdir()
    for number in range(4):
        noise = np.random.default_rng(number).integers(0, 256, (64, 72, 3), dtype=np.uint8)
        cv2.imwrite(str(folder / "my-frames" / f"{number}.png"), noise)
        cv2.imwrite(str(folder / f"frame{number}.png"), noise)
    for name, arch in (("raft-small", "small"), ("raft-things", "large"), ("mine", "tiny")):
        weights = build_model(ModelConfig(arch=arch), 1).state_dict()
        torch.save({"semraft": 1, "arch": arch, "model": weights}, folder / f"{name}.pth")
    return folder


def done_on_less(command: list[str]) -> list[str]:
    words = [STANDS_FOR.get(word, re.sub(r"(^|=)/data/", r"\1data/", word)) for word in command]
    words = [found for word in words for found in (sorted(glob.glob(word)) if "*" in word else [word])]
    words = [re.sub(r"step-\d+", "step-000002", word) for word in words]
    return words + ([] if "--resume" in words else MORE_OF.get(words[0], []))


@pytest.mark.parametrize(
    ("page", "heading"),
    [
        pytest.param("data.md", "Public datasets", marks=pytest.mark.extended),
        pytest.param("train.md", "Train heads on public data", marks=pytest.mark.slow),
        pytest.param("train.md", RESUME, marks=pytest.mark.extended),
        pytest.param("train.md", DIAGNOSE, marks=pytest.mark.extended),
        pytest.param("weights.md", SUBMIT, marks=pytest.mark.extended),
        pytest.param("weights.md", "", marks=pytest.mark.slow),
    ],
)
@pytest.mark.filterwarnings("default:.*not the complete test set")
def test_the_commands_of_a_section_run(
    page: str, heading: str, made: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The commands run in order in one folder, because later commands read the files of earlier ones."""
    shutil.copytree(made, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    for name in ("raft-kitti", "raft-large", "raft-things", "raft-small", "sea-raft-things"):
        shutil.copy("raft-small.pth", name)  # A file replaces the download.
    if heading == SUBMIT:
        Path("runs/mine/checkpoints").mkdir(parents=True)
        shutil.copy("mine.pth", "runs/mine/checkpoints/best.pt")
    if heading in (RESUME, DIAGNOSE):
        needed = ("viper-baseline-seed0", "suspect", "one-that-went-well")
        begin = done_on_less(shlex.split("train viper-baseline --model.arch tiny --data.root /data/viper"))
        for run in needed[:1] if heading == RESUME else needed[1:]:
            assert main.run([*begin, "--output", f"runs/{run}"]) == 0
    commands = commands_of(DOCS / page, heading)
    assert commands
    for command in commands:
        # Their own tests run these at a smaller size, and RAFT's last stages on the datasets that they mix.
        is_stage = command[:2] in (["train", "sintel"], ["train", "kitti"])
        if command[0] not in ("study", "adapt") and not is_stage:
            assert main.run(done_on_less(command)) == 0, command
