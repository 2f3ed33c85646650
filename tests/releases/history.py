"""Run a script with the source code of an earlier commit, taken from the git history."""

import os
import shutil
import subprocess
from contextlib import chdir
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.preloaded import start_python, wait_for_exit

ROOT = Path(__file__).parents[2]
RELEASES = (
    "77f29d0",
    "60f3d2a",
    "a4455f6",
    "91fde0ab",
    "2f4e4668",
    "04810795",
    "9e34d34d",
    "288a55ef",
    "afe0309e",
    "0bb8fdbc",
    "9d6a8887",
    "ee03b355",
    "15d8aa31",
    "f8811813",
    "68f83cd0",
    "8d1aeec1",
    "a8932df7",
    "158e9fab",
    "d2888c9f",
)
"""The published commits. The first two call themselves 0.1.0, and the others 0.2.0 to 0.18.0."""
SOURCES = ROOT / "build" / "releases"
"""Where their source code is unpacked. The path is fixed so that Numba finds its compiled kernels again."""


def require_commit(commit: str) -> None:
    """Skip the test if git or the commit is missing. Under CI it fails, because a skip would go unnoticed."""
    command = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
    if shutil.which("git") and subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0:
        return
    reason = f"the release {commit} is not in this checkout's git history: run `git fetch --unshallow`"
    if os.environ.get("CI", "").lower() in ("true", "1"):
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


@cache
def unpack(commit: str) -> Path:
    """Unpack the files of a commit, and return their folder."""
    source = SOURCES / commit
    source.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
    return source


def run_at_commit(commit: str, script: str, folder: Path, *arguments: str) -> None:
    """Run a script of this directory in `folder`, with the semraft package of an earlier commit."""
    # At these sizes, optimizing the Numba kernels takes longer than it saves.
    variables = {"PYTHONPATH": str(unpack(commit) / "src"), "NUMBA_OPT": "0"}
    with TemporaryDirectory() as temporary, chdir(folder):
        log = Path(temporary, "output.txt")
        process = start_python([str(Path(__file__).with_name(script)), *arguments], log, variables)
        assert wait_for_exit(process) == 0, log.read_text("utf-8", errors="replace")
