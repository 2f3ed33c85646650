"""Commands on a system without the calls that only Linux or POSIX has."""

import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import write_image
from tests.e2e.commands import ONE_THREAD

pytestmark = pytest.mark.extended

PROGRAM = """
import os, signal, sys
sys.modules["fcntl"] = None
import torch  # It chooses its calls by sys.platform.
for name in ("sched_getaffinity", "O_NOFOLLOW", "killpg"):
    delattr(os, name)
from semraft.cli.main import run
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies import runner
runner.engine(STUDIES["objects"], jobs=None, ray="", launcher=())
sys.exit(run("predict a.png b.png --out flow --formats flo --num-updates 1 --device cpu".split()))
"""


def test_predict_and_the_demo_need_no_linux_calls(tmp_path: Path, rng: np.random.Generator) -> None:
    for name in ("a.png", "b.png"):
        write_image(tmp_path / name, rng.integers(0, 256, (64, 72, 3), dtype=np.uint8))
    command = [sys.executable, "-c", PROGRAM]
    done = subprocess.run(command, cwd=tmp_path, env=ONE_THREAD, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert read_flow(tmp_path / "flow" / "a.flo")[0].shape == (64, 72, 2)
    assert not list(tmp_path.glob("flow/*.partial"))
