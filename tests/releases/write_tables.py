"""Write a study with a worse validation, its tables and its scores on a test split, and a camera's width.

`history.run_at_commit` runs this script with release 0.18.0 or a later one.
"""

import json
import os
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
import torch

import semraft
from semraft.studies import runner
from semraft.studies.study import load_study

if __package__:
    from tests.releases import write_breaks, write_files, write_lenses
else:
    import write_breaks
    import write_files
    import write_lenses

run = write_files.run
WORSE_RUN = "base-seed1"
FLOWS_PX = {"train": 1.0, "val": 2.0, "test": 3.0}
"""The flow of the only pair of each split."""
EVALUATE = "evaluate study --dataset files --root own --split test --json -"


def double_late_errors(log: Path) -> None:
    """Double the validation errors of a run's last steps, and keep its training errors."""
    lines = [json.loads(line) for line in log.read_text("utf-8").splitlines()]
    for line in lines:
        if line["split"] != "train" and line["step"] > write_breaks.LAST_HEALTHY_STEP:
            line["epe"] *= 2
    log.write_text("".join(f"{json.dumps(line)}\n" for line in lines), "utf-8")


def write_study() -> None:
    """Write a finished study in which one run diverges, and another one only gets a worse validation."""
    torch.manual_seed(0)
    torch.save(semraft.raft_tiny().state_dict(), "tiny.pt")
    Path("mine.py").write_text(f"{write_breaks.STUDY}study = replace(study, seeds=(0, 1))\n", "utf-8")
    for job in runner.prepare(load_study(Path("mine.py")), Path("study")):
        train = write_breaks.train_and_diverge if job.run.name == write_breaks.DIVERGED_RUN else run
        with patch.dict(os.environ, SEMRAFT_DEVICE_LOG=f"study/jobs/{job.run.name}.device"):
            train(f"train --from {job.config} --output {job.run}")
        job.log.touch()  # As the runner would.
    double_late_errors(Path("study/runs", WORSE_RUN, "metrics.jsonl"))
    run("study run mine.py --out study")


def write_own_data() -> None:
    """Write a dataset with a test split into `own/`, and the pack of that split."""
    Path("own").mkdir()
    rows = ["image1,image2,flow,split"]
    for shift, (split, flow_px) in enumerate(FLOWS_PX.items()):
        for number, image in enumerate(write_files.made_up_images()):
            cv2.imwrite(f"own/{split}{number}.png", np.roll(image, 9 * shift, axis=0))
        np.save(f"own/{split}.npy", np.full((*image.shape[:2], 2), flow_px, np.float32))
        rows.append(f"{split}0.png,{split}1.png,{split}.npy,{split}")
    Path("own/pairs.csv").write_text("\n".join(rows) + "\n", "utf-8")
    run("data pack own --dataset files --split test --out own-pack --workers 1")


def write_tables() -> None:
    """Write all files for `test_old_tables.py`."""
    write_study()
    run("report study --out table.csv")
    write_own_data()
    Path("scores.json").write_text(run(EVALUATE), "utf-8")
    write_lenses.write_camera()


if __name__ == "__main__":
    write_files.main(write_tables)
