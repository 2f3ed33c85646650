"""Write runs and jobs that record edits of semraft and the upsampling, and weights without private names.

`history.run_at_commit` runs this script with release 0.12.0 or a later one.
"""

import pickle
from contextlib import AbstractContextManager
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import numpy as np

import semraft

if __package__:
    from tests.releases import write_classes, write_files, write_histories
else:
    import write_classes
    import write_files
    import write_histories

run = write_files.run
NEIGHBOR = "parts/net_core/size.py"
PLUGIN = """\
import semraft
from net_core.size import SCALE

ARCHITECTURES = {"mine": semraft.raft_tiny}
TERMS = {"detached": semraft.Term(values=lambda inputs: SCALE * inputs.prediction.flow.abs().mean().detach())}
"""
WITH_PLUGIN = "--plugin parts/term.py"
TRAIN = (
    f"{write_histories.TRAIN} {WITH_PLUGIN} --model.arch mine --loss.terms detached:1 --altered half-softmax "
    "--data.train files-night --data.validation files-night --optim.steps 1"
)
JOB = f"--out job --formats npy {write_classes.JOB}"


def edited() -> AbstractContextManager[object]:
    """Let the release see a further statement in one of its losses."""
    own_code = import_module("semraft.storage.own_code")
    sources = own_code.read_sources()
    sources["losses/objective.py"] += b"EDITED = True\n"
    return patch.multiple(own_code, IMPORTED_SOURCES=sources, read_sources=lambda: sources)


def write_runs() -> None:
    """Write a study whose second seed is edited, and a run that stops within a line of its pulse.jsonl."""
    Path(NEIGHBOR).parent.mkdir(parents=True)
    Path(NEIGHBOR).write_text("SCALE = 0.5\n", "utf-8")
    Path("parts/term.py").write_text(PLUGIN, "utf-8")
    run(f"{TRAIN} --output finished")
    write_classes.write_study("scaled.py", write_histories.STUDY_FILE)
    with edited():
        write_classes.write_study("scaled.py", write_histories.STUDY_FILE, "--seeds 0 1")
    write_files.run_and_stop(f"{TRAIN} --weights finished --optim.steps 3000 --output stopped")
    run(f"convert stopped shared.safetensors {WITH_PLUGIN}")


def write_pickles() -> None:
    """Pickle objects and hints that know their regions and their possible cars."""
    ids = np.array([[1, 2]], np.int32)
    objects = semraft.Instances(ids, is_region=np.array([True, False]), may_be_car=np.array([False, True]))
    hints = import_module("semraft.geometry.types").Hints(
        regions=frozenset({1}), possible_cars=frozenset({2})
    )
    options = import_module("semraft.video.sequence.options").StreamOptions(car_shape=False)
    Path("records.pickle").write_bytes(pickle.dumps((objects, hints, options)))


def write_edits() -> None:
    """Write all files for `test_old_edits.py`."""
    write_histories.write_named_scenes()
    write_runs()
    write_files.write_frames()
    run(f"predict frames {JOB}")
    write_pickles()


if __name__ == "__main__":
    write_files.main(write_edits)
