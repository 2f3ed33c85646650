"""Write the fixture of a release's single output files: `python -m tests.releases.write_outputs`."""

import contextlib
import tempfile
from pathlib import Path

import numpy as np

import semraft
from semraft.cli.main import run
from tests.releases.archives import pack
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.results.analysis.fake_runs import make_config, make_run

EVALUATE = "evaluate {} --dataset world --size 64 64 --pairs 1"
OUTPUTS = {
    "look.png": ("convert {}", "0.npy", "1.npy"),
    "scores.json": (f"{EVALUATE} --json", "zero", "constant"),
    "rows.csv": (f"{EVALUATE} --per-sample", "zero", "constant"),
    "page.html": ("report {} --out", "run0", "run1"),
    "table.md": ("report {} --out", "run0", "run1"),
    "table.csv": ("report {} --out", "run0", "run1"),
    "camera.yaml": ("calibrate {} --field-of-view 80 --camera-height 1.3 --out", "0.mp4", "1.mp4"),
    "flow.mp4": ("predict {} --fast --workers 1 --overlay", "0.mp4", "1.mp4"),
}
"""The command that writes each file, its input, and another input."""


def write_output(name, *options, other_input=False):
    """Run the command of a file, and return its exit code."""
    command, *inputs = OUTPUTS[name]
    return run([*command.format(inputs[other_input]).split(), name, *options])


def main():
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for number in range(2):
            np.save(f"{number}.npy", np.full((4, 6, 2), number + 1, np.float32))
            make_run(Path(f"run{number}"), config=make_config(seed=number))
            write_clip(Path(f"{number}.mp4"), [frame(4 * number + at) for at in range(3)])
        for name in OUTPUTS:
            assert write_output(name) == 0
        pack(Path(folder), f"{semraft.__version__}-outputs")


if __name__ == "__main__":
    main()
