"""Write weights that know their training data, and runs that know their plugin's neighbors.

`history.run_at_commit` runs this script with release 0.11.0 or a later one.
"""

import pickle
import shutil
from dataclasses import replace
from importlib import import_module
from pathlib import Path

import numpy as np

import semraft

if __package__:
    from tests.releases import write_checksums, write_classes, write_files
else:
    import write_checksums
    import write_classes
    import write_files

run = write_files.run
TRAIN = f"train files-base {write_checksums.SHORT} --data.root yard"
WITH_TERM = "--weights published.safetensors --plugin parts/term.py --loss.terms scaled:1 smoothness:1"
SCENES = ("north-gate", "south-gate", "dock")
NEIGHBOR = "parts/core/term_scale.py"
PLUGIN = """\
import os
import sys

import semraft

sys.path.append(os.path.join(os.path.dirname(__file__), "core"))
from term_scale import SCALE

TERMS = {"scaled": semraft.Term(values=lambda inputs: SCALE * inputs.prediction.flow.abs().mean())}
"""
STUDY_FILE = """\
from pathlib import Path
from semraft.config import changed, load_config
from semraft.studies import Study

base = changed(load_config(Path("finished/config.json")), output="")
plugins = ["parts/term.py"]
study = Study(name="scaled", about="", variants={"base": base}, base="base", seeds=(0,), plugins=plugins)
"""
WEIGHTS = ("copied.pt", "published.safetensors", "tuned.pt")


def write_named_scenes() -> None:
    """Write the dataset `yard/` with a scene for each pair."""
    write_checksums.write_yard()
    header, *rows = Path("yard/pairs.csv").read_text("utf-8").splitlines()
    rows = [f"{row},{scene}" for row, scene in zip(rows, SCENES, strict=True)]
    Path("yard/pairs.csv").write_text("\n".join([f"{header},scene", *rows]), "utf-8")


def write_runs() -> None:
    """Write WEIGHTS, and a finished run, a stopped run and a study with a plugin that has a neighbor."""
    run(f"{TRAIN} --optim.steps 1 --output first")
    shutil.copy("first/checkpoints/last.pt", "copied.pt")
    run("convert first published.safetensors")
    shutil.rmtree("first")
    Path(NEIGHBOR).parent.mkdir(parents=True)
    Path(NEIGHBOR).write_text("SCALE = 0.5\n", "utf-8")
    Path("parts/term.py").write_text(PLUGIN, "utf-8")
    run(f"{TRAIN} {WITH_TERM} --output finished")
    write_files.run_and_stop(f"{TRAIN} {WITH_TERM} --output stopped")
    run("convert finished tuned.pt --layout semraft")
    write_classes.write_study("scaled.py", STUDY_FILE)


def write_pickles() -> None:
    """Pickle a dataset with a missing frame and unread labels, and the options and the hints of cars."""
    shutil.copytree("yard", "gaps", ignore=shutil.ignore_patterns("1b.png"))
    only_fields = import_module("semraft.data.chosen_fields").only_fields
    dataset = only_fields(semraft.open_dataset("files", "gaps"), ())
    car = import_module("semraft.geometry.car_state").KnownCar(np.arange(3.0), 12.5)
    hints = import_module("semraft.geometry.types").Hints(classes=("car",), dropped=np.eye(2, dtype=bool))
    options = replace(semraft.SceneOptions(), car_shape=False)
    Path("records.pickle").write_bytes(pickle.dumps((dataset, options, hints, car)))


def write_histories() -> None:
    """Write all files for `test_old_histories.py`."""
    write_named_scenes()
    write_runs()
    write_pickles()


if __name__ == "__main__":
    write_files.main(write_histories)
