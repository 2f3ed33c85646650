"""Write pickled streams, a job that remembers an object, the built-in studies, and a kernel.

`history.run_at_commit` runs this script with release 0.15.0 or a later one.
"""

import pickle
import sys
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import numba
import numpy as np

import semraft

if __package__:
    from tests.releases import write_files, write_references
else:
    import write_files
    import write_references

STREAMS = {
    "plain": {"finish": "none", "num_updates": 1, "start": "previous", "precision": "float32"},
    "rigid": {"fast": True, "frames_per_s": 10.0, "field_of_view": 70.0},
}
KERNEL = """\
from semraft.ops.kernels.compiled import kernel


@kernel
def double(value):
    return 2 * value
"""


def write_predictions() -> None:
    """Write jobs and a submission. Each pair hands on a given object, to avoid compiling the refinement."""
    known = import_module("semraft.geometry.memory").KnownObject(np.ones((2, 3)), np.zeros((2, 3)))
    task = import_module("semraft.video.sequence.pairs.tasks").Task
    with patch.object(task, "release", lambda self: self.memory.outgoing.close((known,))):
        write_references.write_predictions()


def import_kernel() -> numba.core.dispatcher.Dispatcher:
    """Import KERNEL from the working directory, with its cache beside it."""
    with patch("sys.path", [str(Path.cwd()), *sys.path]), patch.object(numba.config, "CACHE_DIR", ""):
        return import_module("doubling").double


def write_pickled_streams() -> None:
    """Pickle each of STREAMS before its first frame."""
    network = semraft.load(device="cpu")
    streams = {name: semraft.Stream(network, **options) for name, options in STREAMS.items()}
    Path("streams.pickle").write_bytes(pickle.dumps(streams))


def write_streams() -> None:
    """Write all files for `test_old_streams.py`."""
    write_pickled_streams()
    write_files.write_frames()
    write_references.write_datasets()
    write_predictions()
    write_references.write_pickles()
    write_files.prepare_built_in_studies()
    Path("doubling.py").write_text(KERNEL, "utf-8")
    import_kernel()(1)


if __name__ == "__main__":
    write_files.main(write_streams)
