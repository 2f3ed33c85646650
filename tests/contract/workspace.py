"""A user's folder with the smallest inputs of all commands, and the ways in which these inputs change."""

import json
import shutil
import zipfile
from pathlib import Path

import cv2
import numpy as np
import torch
from isal import isal_zlib

import semraft
from semraft.cli.main import run
from semraft.config import changed, load_config, to_json
from tests.e2e import small_study
from tests.unit.evaluation.export.benchmark_frames import make_frames
from tests.unit.inference.jobs.drives import drive_frames, write_folder

PLUGIN = """
import semraft
import torch

class Difference(torch.nn.Module):
    is_pretrained = True

    def __init__(self):
        super().__init__()
        self.scale = torch.nn.Parameter(torch.ones(1))

    def forward(self, image1, image2, num_updates):
        return num_updates * [self.scale * (image2 - image1)[:, :2] / 64]

class Exportable(semraft.IterativeNetwork):
    is_pretrained = True

    def __init__(self):
        super().__init__()
        self.scale = torch.nn.Parameter(torch.ones(1))

    def features(self, image):
        return self.scale * image[:, :2, ::8, ::8]

    def refine(self, pair):
        flow = (pair.features2 - pair.features1) / 64
        for _ in range(pair.num_updates):
            yield semraft.Refinement(torch.nn.functional.interpolate(flow, scale_factor=8))

ARCHITECTURES = {"difference": Difference, "exportable": Exportable}
"""
RUN = small_study.RUN
OTHER_FRAMES = Path("other/frames")
OTHER_RUN = Path("other/run")
OTHER_WEIGHTS = Path("other/tiny.pth")
OWNED_FOLDERS = (RUN, Path("st"), Path("yard"), Path("pack"))


def write_inputs():
    """Fill the working directory with a dataset, its pack, a study, frames, weights and a plugin."""
    small_study.write_inputs()
    replace_text("mine.py", "steps=2", "steps=1")
    Path("net.py").write_text(PLUGIN, "utf-8")
    Path("held.txt").write_text("scene0\nscene1\n", "utf-8")
    write_weights(seed=0)
    write_folder(Path("drive"), drive_frames())
    write_folder(Path("frames"), drive_frames()[:3])
    make_frames(Path("sintel"), "sintel")
    assert run(["data", "pack", "yard", "--dataset", "files", "--out", "pack"]) == 0
    assert small_study.run_study() == 0
    config = changed(load_config(RUN / "config.json"), output="", optim={"steps": 2})
    Path("settings.json").write_text(to_json(config), "utf-8")


def write_other_inputs():
    """Write inputs with the names of the usual ones. The frames even begin with the same image."""
    OTHER_FRAMES.parent.mkdir()
    first, *others = drive_frames()[:3]
    write_folder(OTHER_FRAMES, [first, *(255 - frame for frame in others)])
    shutil.copytree(RUN, OTHER_RUN)
    replace_text(OTHER_RUN / "config.json", '"seed": 0,\n  "', '"seed": 1,\n  "')
    write_weights(file=OTHER_WEIGHTS)


def files_below(*paths):
    return [file for path in map(Path, paths) for file in (path, *sorted(path.rglob("*"))) if file.is_file()]


def records():
    """List what the commands have stored about the run, the study and the datasets, except for pages."""
    files = files_below(RUN, "st/jobs", *Path("st").glob("*.json"), *Path("yard").glob("*.csv"))
    return [*files, Path("pack/manifest.json")]


def snapshot():
    """Return the digest of every file, and None for every folder."""
    return {path: digest(path.read_bytes()) if path.is_file() else None for path in Path().rglob("*")}


def digest(content):
    """A checksum is enough against accidents, and the snapshots read gigabytes in all."""
    return len(content), isal_zlib.crc32(content)


def content_of(path):
    """Return what a result means, without the times and the temporary names that an archive stores."""
    if path.suffix in (".pt", ".pth"):
        return digest(b"".join(t.numpy().tobytes() for t in semraft.load(path).state_dict().values()))
    if path.suffix == ".pt2":
        with zipfile.ZipFile(path) as archive:
            (name,) = (name for name in archive.namelist() if name.endswith("model.json"))
            nodes = json.loads(archive.read(name))["graph_module"]["graph"]["nodes"]
        return [(node["target"], [one["arg"].get("as_int") for one in node["inputs"]]) for node in nodes]
    if path.name == "scores.json":
        scores = json.loads(path.read_bytes())
        return scores.get("metrics", scores)
    if path.suffix == ".html":  # A page names its runs as the request did.
        return [digest(part.partition(b"</svg>")[0]) for part in path.read_bytes().split(b"<svg")[1:]]
    return digest(path.read_bytes())


def replace_text(name, old, new):
    text = Path(name).read_text("utf-8")
    assert old in text
    Path(name).write_text(text.replace(old, new), "utf-8")


def write_weights(seed=1, file="tiny.pth"):
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        torch.save(semraft.raft_tiny().state_dict(), file)


def edit_plugin():
    replace_text("net.py", "/ 64", "/ 32")


def edit_frames():
    for name in ("frames/f1.png", "drive/f1.png", "yard/1a.png", "sintel/test/clean/wall/frame_0002.png"):
        cv2.imwrite(name, cv2.imread(name) // 2)


def edit_truth():
    """Change the flow, but not the size of its files."""
    for path in Path("yard").glob("*.npy"):
        np.save(path, np.load(path) + 1)


def damage_frame():
    Path("yard/1a.png").write_bytes(b"no image")


def edit_settings():
    replace_text("mine.py", "batch=1", "batch=2")
    replace_text("settings.json", '"batch": 1', '"batch": 2')


def replace_run():
    shutil.copy("st/runs/weighted-seed0/metrics.jsonl", RUN)


def remove_run():
    shutil.rmtree("st/runs/weighted-seed0")


def save_as_spreadsheet():
    """Rewrite the user's tables without changing their meaning."""
    for path in (*Path("yard").glob("*.csv"), Path("held.txt")):
        path.write_text(path.read_text("utf-8").replace(",", ";"), "utf-8-sig", newline="\r\n")
