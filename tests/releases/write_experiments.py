"""Write the fixture of a release's experiments: `python -m tests.releases.write_experiments`."""

import contextlib
import tempfile
from pathlib import Path

import semraft
from semraft.cli.main import run
from tests.releases.archives import pack

TRAIN = (
    "train world-base --weights small --data.crop 64 64 --data.world.size 80 128 --data.world.scenes 8 "
    "--data.validation-pairs 4 --data.workers 0 --optim.batch 1 --num-updates 2 --validation-updates 2 "
    "--precision float32 --device cpu --saved-pairs 0 --log-every 4 --optim.steps 8 --validate-every 8 "
    "--validate-start --optim.learning-rate 1e-4 --optim.weight-decay 1500 --out run"
)


def main():
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        run(TRAIN.split())
        assert run(["diagnose", "run", "--experiments"]) == 0
        for path in (*Path().rglob("*.pt"), *Path().rglob("events.*"), *Path().rglob("*.html")):
            path.unlink()
        pack(Path(folder), f"{semraft.__version__}-experiments")


if __name__ == "__main__":
    main()
