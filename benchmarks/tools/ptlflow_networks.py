"""Try networks of ptlflow with random weights: one prediction, and two steps of training with V1.

python -m benchmarks.tools.ptlflow_networks [NAME ...]

By default it tries all networks that ptlflow can train, which takes about half an hour on one core.
"""

import contextlib
import io
import sys
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

import semraft
from semraft.cli.main import run

TRAINING = (
    "world-semantic-v1 --optim.steps 2 --optim.batch 2 --data.crop 64 96 --data.workers 0 "
    "--data.world.size 64 96 --data.validation-pairs 1 --num-updates 2 --validation-updates 2"
)


def find_fault(name: str) -> str:
    """Return the last line of the command that fails with a network, or "" if both work."""
    pair = semraft.open_dataset("world", split="val", size=(100, 150))[0]
    Image.fromarray(pair.image1).save("1.png")
    Image.fromarray(pair.image2).save("2.png")
    for command in ("predict 1.png 2.png --formats flo --out flow", f"train {TRAINING} --out run"):
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
            code = run([*command.split(), "--arch", f"ptlflow:{name}"])
        if code:
            return printed.getvalue().strip().rpartition("\n")[2]
    flow, _ = semraft.read_flow(next(Path("flow").glob("*.flo")))
    return "" if np.isfinite(flow).all() else "the flow is not finite"


def main(names: list[str]) -> None:
    if not names:
        import ptlflow

        names = sorted(ptlflow.get_trainable_model_names())
    working = 0
    for name in names:
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            fault = find_fault(name)
        working += not fault
        print(f"{name}: {fault or 'works'}", flush=True)
    print(f"{working} of {len(names)} networks work")


if __name__ == "__main__":
    main(sys.argv[1:])
