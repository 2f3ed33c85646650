"""A worker's process ends without a message."""

import subprocess
import sys

import pytest

PROGRAM = """
from pathlib import Path
from semraft.system.engine.worker import Worker

def show_progress():
    import multiprocessing, tqdm
    multiprocessing.set_start_method("spawn")  # Like the default of macOS and Python 3.14, it does not fork.
    tqdm.tqdm(disable=True)

worker = Worker()
worker.call(show_progress, (), {}, Path.cwd())
worker.interrupt()
worker.join()
"""


@pytest.mark.extended
def test_a_progress_bar_leaks_no_semaphore():
    assert subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, check=True).stderr == b""
