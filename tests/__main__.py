"""`python -m tests` runs the quick tests on all cores. Further arguments go to pytest."""

import os
import sys

import pytest

# By default, xdist would leave the files with few but long tests to the end, when the other cores are idle.
PARALLEL = ["-n", "logical", "--maxprocesses", "8", "--dist", "loadfile", "--no-loadscope-reorder"]

if __name__ == "__main__":
    os.environ["OMP_NUM_THREADS"] = "1"  # Tiny networks are slower on two threads.
    sys.exit(pytest.main([*PARALLEL, "-m", "not extended and not slow", *sys.argv[1:]]))
