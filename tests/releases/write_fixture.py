"""Write the fixtures of the present release: `python -m tests.releases.write_fixture`.

Run it on a released commit that has changed what semraft stores, and commit its three files once.
"""

import shutil
import sys
from contextlib import chdir, contextmanager
from pathlib import Path
from tempfile import gettempdir
from unittest.mock import Mock, patch

import numpy as np
import pytest

import semraft
from semraft.inference.objects.pretrained import labeler
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.archives import pack
from tests.releases.recording import record
from tests.releases.shrinking import shrink_checkpoints
from tests.releases.write_pickles import write_pickles
from tests.small_runs import STUDY_FILE, TINY, run, run_and_stop, small_adaptation, write_stills

SHORT = f"{TINY} --model.arch tiny --optim.steps 4"
PLUGIN = """\
import semraft

ARCHITECTURES = {"mine": semraft.raft_tiny}
TERMS = {"length": semraft.Term(values=lambda inputs: inputs.prediction.flow.abs().mean())}
"""
STUDY = "study run mine.py --out study"
ADAPTATION = "adapt drive.mp4 --out adapted --objects labels --steps 2 --device cpu"
JOB = (
    "predict drive.mp4 --out job --objects labels --camera camera.yaml --fast --workers 1 "
    "--formats npy objects pairs trajectory depth report"
)


@contextmanager
def empty_folder():
    """Work in a folder whose path, which the files record, is the same for everyone."""
    folder = Path(gettempdir(), "fixture")
    folder.mkdir()
    try:
        with chdir(folder), patch("socket.gethostname", return_value="host"):
            yield folder
    finally:
        shutil.rmtree(folder)


def write_data():
    """Write VIPER's layout with its tables and its pack, and a pack of still images."""
    run("data synthesize viper --layout viper --train 2 --val 1 --size 64 72")
    run("data pack viper --dataset viper --out pack --workers 1")
    run("data describe viper")
    write_stills()
    places = ("viper pack", "files viper", "camvid stills-pack")
    return [(*place.split(), split) for place in places for split in ("train", "val")]


def write_runs():
    """Write a finished run with its converted weights, and stopped runs of own classes and of a plugin."""
    compression = "--data.augment.compression-probability 0.5"
    run(f"train viper-v1 {SHORT} {compression} --data.root pack --data.validation viper --output finished")
    shrink_checkpoints(Path())
    run("convert finished converted.safetensors")
    on_files = f"{SHORT} --data.root viper --weights converted.safetensors"
    run_and_stop(f"train files-segmentation {on_files} --data.classes native --output classes")
    Path("parts.py").write_text(PLUGIN, "utf-8")
    parts = "--plugin parts.py --model.arch mine --loss.terms length:0.1"
    run_and_stop(f"train files-base {SHORT} --data.root viper {parts} --output plugin")
    return {"finished": "--extend 1", "classes": "", "plugin": "--plugin parts.py"}


def write_study():
    """Write a finished study and the table of its report."""
    Path("mine.py").write_text(STUDY_FILE, "utf-8")
    with pytest.MonkeyPatch.context() as patches:
        run_jobs_in_this_process(patches)
        run(STUDY)
    run("report study --out study.csv")


def write_drive():
    """Write a video with its label folder, its camera file, a finished job and a stopped adaptation."""
    run("data synthesize drive.mp4 --layout video --frames 5 --size 64 96")
    instances = np.zeros((64, 96), np.int32)
    instances[20:44, 40:70] = 1
    labels = labeler.ImageLabels(np.where(instances, 10, 255).astype(np.uint8), instances)
    detector = {"__init__": Mock(return_value=None), "__call__": Mock(return_value=labels)}
    with patch.multiple(labeler.Labeler, create=True, description="a test", notice="", **detector):
        run("label drive.mp4 --out labels")
    camera = semraft.calibrate("drive.mp4", "camera.yaml", field_of_view=90)
    run(JOB)
    with small_adaptation():
        run_and_stop(ADAPTATION)
    return camera


def main():
    """Write the archive of the files with their readings, and the archive of the pickles."""
    sys.argv = ["semraft"]  # A run records its command.
    sys.dont_write_bytecode = True
    with empty_folder():
        datasets = write_data()
        runs = write_runs()
        write_study()
        camera = write_drive()
        record(
            semraft.__version__,
            runs=runs,
            weights=["converted.safetensors", "adapted/checkpoints/last.pt"],
            datasets=[*datasets, ("files", "adapted/targets", "train")],
            studies={"study": STUDY},
            jobs={"job": JOB},
            adaptations={"adapted": ADAPTATION},
            labels={"labels": "drive.mp4"},
            cameras={"camera.yaml": camera},
            plugins=["parts.py"],
        )
    with empty_folder() as folder:
        write_pickles()
        pack(folder, f"{semraft.__version__}-pickles")


if __name__ == "__main__":
    main()
