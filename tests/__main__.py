"""`python -m tests` runs the quick tests of the study's core in parallel. Further arguments go to pytest."""

import os
import sys

import pytest

from tests.collection import QUICK

# By default, xdist would leave the files with few but long tests to the end, when the other cores are idle.
PARALLEL = ["-n", "logical", "--maxprocesses", "8", "--dist", "loadfile", "--no-loadscope-reorder"]

if __name__ == "__main__":
    os.environ["OMP_NUM_THREADS"] = "1"  # Tiny networks are slower on two threads.
    # Without bytecode files, each worker and each process of a test would compile the same sources.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(pytest.main([*PARALLEL, "-m", QUICK, *sys.argv[1:]]))
