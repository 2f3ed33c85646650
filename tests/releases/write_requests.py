"""Write runs, packs and predictions that record what they were made from into the working directory.

`history.run_at_commit` runs this script with release 0.10.0 or a later one.
"""

import os
import pickle
import shutil
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import semraft

if __package__:
    from tests.releases import write_checksums, write_classes, write_files
else:
    import write_checksums
    import write_classes
    import write_files

run = write_files.run
TRAIN = f"train files-base {write_checksums.SHORT} --data.root yard"
STUDY_FILE = """\
from pathlib import Path
from semraft.config import changed, load_config
from semraft.studies import Study

base = changed(load_config(Path("finished/config.json")), output="")
study = Study(name="tuned", about="a file of weights", variants=dict(base=base), base="base", seeds=(0,))
"""
DEVICE_LOG = "study/jobs/base-seed0.device"
PACK = "data pack yard --dataset files --workers 1 --out unfinished-pack"
CALIBRATION = "P0: 60 0 36 0 0 60 32 0 0 0 1 0\n"
COMPARISON = "--plugin parts.py --weights plain --against plain --formats npy comparison"
JOB = f"--out job {COMPARISON} {write_classes.JOB}"
DECIMAL_NAMES = ("frame_0.5", "frame_0.55", "frame_0.6", "frame_0.65", "frame_0.7")
DECIMAL_JOB = f"--weights first --formats npy {write_classes.JOB}"
SUBMIT = "--out submission.zip --weights start.safetensors --partial --num-updates 1"


def write_runs() -> None:
    """Write a finished run, a stopped one that may be rolled back, and a study, all from one file."""
    run(f"{TRAIN} --optim.steps 1 --output first")
    run("convert first start.safetensors")
    run(f"{TRAIN} --weights start.safetensors --output finished")
    write_files.run_and_stop(f"{TRAIN} --weights start.safetensors --when-worse lower-rate --output stopped")
    with patch.dict(os.environ, SEMRAFT_DEVICE_LOG=DEVICE_LOG):  # As in the process of a job.
        write_classes.write_study("tuned.py", STUDY_FILE)


def write_partial_viper() -> None:
    """Write a stopped run on a VIPER whose second sequence has no flow, which 0.10.0 did not notice."""
    run("data synthesize viper --layout viper --train 2 --val 1 --size 64 72")
    shutil.rmtree("viper/train/flow/002")
    missing = "refuse" if semraft.__version__ == "0.10.0" else "skip"
    options = f"--data.train viper --data.validation viper --data.root viper --data.missing {missing}"
    write_files.run_and_stop(f"{TRAIN} {options} --output on-viper")


def write_unfinished_pack() -> None:
    """Write a pack that is interrupted after its last pair."""
    with patch("semraft.data.files.packed._remove_outdated", side_effect=KeyboardInterrupt):
        run(PACK, exit_code=1)


def write_job() -> None:
    """Write the job of a plugin's network on frames that have KITTI's calibration."""
    Path("parts.py").write_text(write_classes.PLUGIN, "utf-8")
    run(f"{TRAIN} --optim.steps 1 --plugin parts.py --model.arch plain --output plain")
    shutil.copytree("frames", "odometry/image_0")
    Path("odometry/calib.txt").write_text(CALIBRATION, "utf-8")
    run(f"predict odometry/image_0 {JOB}")


def write_decimal_jobs() -> None:
    """Write a finished and a stopped job on frames whose names 0.10.0 paired in the wrong order."""
    Path("timed").mkdir()
    for number, name in enumerate(DECIMAL_NAMES):
        shutil.copy(f"frames/{number % 3:06}.png", f"timed/{name}.png")
    run(f"predict timed --out timed-finished {DECIMAL_JOB}")
    with write_files.stopped_after(1):
        run(f"predict timed --out timed-stopped {DECIMAL_JOB}", exit_code=1)


def write_submission() -> None:
    """Write two test pairs in KITTI's layout, and a submission that stops before its archive."""
    Path("kitti/testing/image_2").mkdir(parents=True)
    for number in range(2):
        shutil.copy(f"yard/{number}a.png", f"kitti/testing/image_2/{number:06}_10.png")
        shutil.copy(f"yard/{number}b.png", f"kitti/testing/image_2/{number:06}_11.png")
    with patch("semraft.export.submission.write_archive", side_effect=KeyboardInterrupt):
        run(f"submit kitti kitti {SUBMIT}", exit_code=1)


def write_pickles() -> None:
    """Pickle a packed pair's origin, a network's identity and a row of a table."""
    pack = semraft.open_dataset("files", "yard-pack")
    identity = import_module("semraft.inference.identity.networks").identify_network(semraft.load("first"))
    table = import_module("semraft.storage.table_rows")
    Path("names.csv").write_text("name\nvan\n", "utf-8")
    (row,) = table.read_rows(Path("names.csv"), ["name"], ["name"])
    Path("records.pickle").write_bytes(pickle.dumps((pack.origin(pack.pairs[0]), identity, row)))


def write_requests() -> None:
    """Write all files for `test_old_requests.py`."""
    write_checksums.write_yard()
    write_files.write_frames()
    write_runs()
    write_partial_viper()
    write_unfinished_pack()
    write_job()
    write_decimal_jobs()
    write_submission()
    write_pickles()
    with write_files.fixed_labels():
        run("label frames --out labels")


if __name__ == "__main__":
    write_files.main(write_requests)
