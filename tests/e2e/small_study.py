"""A study of two variants on a few files, whose runs take a fraction of a second."""

import json
from pathlib import Path

import cv2
import numpy as np

import semraft
from semraft.cli.main import run
from semraft.config import changed
from semraft.results.report import report
from semraft.studies import runner
from semraft.studies.study import load_study
from tests.e2e.jobs import run_jobs_in_this_process
from tests.unit.results.summaries import summarize_study

RUN = Path("st/runs/base-seed0")
STUDY = """
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study

base = changed(
    RECIPES["files-base"].config,
    data=dict(root="yard", crop=(64, 64), workers=0),
    model=dict(arch="tiny", weights=""),
    optim=dict(steps=2, batch=1),
    num_updates=1,
    validation_updates=1,
    validate_every=1,
    saved_pairs=0,
)
variants = dict(base=base, weighted=with_terms(base, "class-weight:0.2,classes=forklift"))
study = Study(name="mine", about="", metric="epe", variants=variants, base="base", seeds=(0,))
"""


def enter(folder, patch):
    """Work in a folder, train in this process, and write the summary without the page."""
    patch.chdir(folder)
    run_jobs_in_this_process(patch)
    patch.setattr(runner, "write_report", lambda folders, page, details: summarize_study(folders[0]) and "")


def write_inputs():
    Path("mine.py").write_text(STUDY, "utf-8")
    Path("yard").mkdir()
    rng = np.random.default_rng(0)
    rows = ["image1,image2,flow,labels1,scene,split"]
    for k in range(6):
        for frame in "ab":
            cv2.imwrite(f"yard/{k}{frame}.png", rng.integers(0, 256, (64, 72, 3), dtype=np.uint8))
        cv2.imwrite(f"yard/{k}.png", rng.integers(0, 2, (64, 72), dtype=np.uint8))
        np.save(f"yard/{k}.npy", np.full((64, 72, 2), (2, 1), np.float32))
        rows.append(f"{k}a.png,{k}b.png,{k}.npy,{k}.png,scene{k},{'train' if k < 4 else 'val'}")
    Path("yard/pairs.csv").write_text("\n".join(rows), "utf-8")
    Path("yard/classes.csv").write_text("id,name,common\n0,road,road\n1,forklift,", "utf-8")


def run_study(*options, file="mine.py"):
    return run(["study", "run", file, "--out", "st", *options])


def train(out, **options):
    config = changed(load_study(Path("mine.py")).variants["base"], optim={"steps": 1}, validate_start=False)
    return semraft.train(config, out, **options)


def report_of(*runs):
    return report.write_report(runs, Path("report.html"))


def environment(folder):
    return json.loads(Path(folder, "environment.json").read_text("utf-8"))
