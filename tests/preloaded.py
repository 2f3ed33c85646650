"""Start processes that have already imported torch, which takes a new interpreter several seconds.

They are forked from a server that has imported neither semraft nor Numba, so they can load another release or
set Numba's variables. They run no exit handlers. A test of how a process starts or exits needs `subprocess`.
"""

import multiprocessing
import os
import runpy
import sys
from collections.abc import Mapping, Sequence
from multiprocessing.process import BaseProcess
from pathlib import Path

import torch

from tests.patience import PATIENCE_S

START_METHOD = "forkserver" if sys.platform == "linux" else "spawn"
"""Windows cannot fork, and the libraries of macOS may crash after a fork."""

# The first optimizer of a process imports torch._dynamo, which takes as long as torch itself.
multiprocessing.set_forkserver_preload(["torch", "torch._dynamo", "cv2", "pytest", "tyro"])


def start_python(arguments: Sequence[str], log: Path, variables: Mapping[str, str]) -> BaseProcess:
    """Start `python SCRIPT ...` or `python -m MODULE ...` with one thread, and write its output to `log`.

    The process has the working directory and the environment of the caller, and the additional `variables`.
    """
    environment = {**os.environ, "OMP_NUM_THREADS": "1", **variables}
    context = multiprocessing.get_context(START_METHOD)
    process = context.Process(target=_run, args=(list(arguments), log, environment))
    process.start()
    return process


def wait_for_exit(process: BaseProcess) -> int:
    """Return the exit code of a process. One that hangs is killed."""
    try:
        process.join(PATIENCE_S)
    finally:
        process.kill()
        process.join()
    return process.exitcode


def _run(arguments: list[str], log: Path, environment: dict[str, str]) -> None:
    os.environ.clear()
    os.environ.update(environment)
    torch.set_num_threads(1)
    multiprocessing.set_start_method(None, force=True)  # Its workers use the default start method.
    with log.open("wb") as file:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(file.fileno(), stream.fileno())
    sys.path[:0] = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
    if arguments[0] == "-m":
        sys.argv = arguments[1:]
        runpy.run_module(arguments[1], run_name="__main__", alter_sys=True)
    else:
        sys.argv = arguments
        sys.path.insert(0, str(Path(arguments[0]).parent))
        runpy.run_path(arguments[0], run_name="__main__")
