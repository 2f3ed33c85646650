"""Write studies with optional references, altered runs with fused AdamW, and the example's weights.

`history.run_at_commit` runs this script with release 0.14.0 or a later one.
"""

import pickle
import runpy
import shutil
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import numpy as np
import torch

import semraft

if __package__:
    from tests.releases import write_files, write_scales
else:
    import write_files
    import write_scales

run = write_files.run
UNSCALED = f"train world-base {write_scales.SHORT} --altered unscaled-mask"
EXAMPLE = "viper kitti --out v1.pth --weights start.pt --steps 1 --batch-size 1 --crop 64 64 --workers 0"
DIAGNOSE = "diagnose v1-step1.pth --images frames/000000.png frames/000001.png --json"
SUBMIT = "--out submission.zip --partial --finish rigid"


def write_runs() -> None:
    """Write a finished and a stopped run without the mask's factor, and the converted weights."""
    torch.manual_seed(0)
    model = semraft.raft_tiny()
    *_, bias = model.mask_head.parameters()
    bias.data[:64] = 1
    torch.save(model.state_dict(), "start.pt")
    run(f"{UNSCALED} --weights start.pt --output finished")
    write_files.run_and_stop(f"{UNSCALED} --weights start.pt --output stopped")
    run("convert finished unscaled.safetensors")


def write_datasets() -> None:
    """Write one pair each into `viper/` and `kitti/`."""
    for layout in ("viper", "kitti"):
        run(f"data synthesize {layout} --layout {layout} --train 1 --val 0 --size 64 72")


def write_example_weights() -> None:
    """Train one step with the release's examples/train_v1.py, and diagnose its weights."""
    script = str(Path(semraft.__file__).parents[2] / "examples/train_v1.py")
    with patch("sys.argv", [script, *EXAMPLE.split(), "--device", "cpu"]):
        runpy.run_path(script, run_name="__main__")
    Path("diagnosis.json").write_text(run(DIAGNOSE), "utf-8")


def write_predictions() -> None:
    """Write a finished job, a stopped job, and a refined submission that stops before its archive."""
    run(f"predict frames {write_scales.JOB}")
    with write_files.stopped_after(1):
        run(f"predict frames {write_scales.JOB} --out job-stopped", exit_code=1)
    shutil.copytree("kitti/training/image_2", "kitti/testing/image_2")
    with (
        # The refinement's kernels would take longer to compile than all other files take to write.
        patch("semraft.export.submission.predict", return_value=np.zeros((64, 72, 2), np.float32)),
        patch("semraft.export.submission.write_archive", side_effect=KeyboardInterrupt),
    ):
        run(f"submit kitti kitti {SUBMIT}", exit_code=1)


def write_pickles() -> None:
    """Pickle the study `viper-next`, and two samples that differ only in their class tables."""
    study = import_module("semraft.studies.catalog").STUDIES["viper-next"]
    Path("study.pickle").write_bytes(pickle.dumps(study))
    viper = semraft.open_dataset("viper", "viper", "train")
    reordered = replace(viper, classes=viper.classes[::-1])
    Path("samples.pickle").write_bytes(pickle.dumps((viper[0], reordered[0])))


def write_references() -> None:
    """Write all files for `test_old_references.py`."""
    write_files.write_frames()
    write_runs()
    write_datasets()
    write_example_weights()
    write_predictions()
    write_pickles()
    write_files.prepare_built_in_studies()


if __name__ == "__main__":
    write_files.main(write_references)
