"""The commands, settings and data of the smallest runs, which train in the test's process."""

import io
import signal
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np

from semraft.cli import main
from semraft.config import changed
from semraft.config.recipes import RECIPES, Recipe
from semraft.training.adamw import AdamW

TINY = (
    "--data.crop 64 64 --data.validation-pairs 2 --data.workers 0 --optim.batch 1 --num-updates 1 "
    "--validation-updates 1 --log-every 1 --checkpoint-every 1 --saved-pairs 1 "
    "--device cpu --precision float32"
)
STUDY_FILE = """\
from dataclasses import replace
from semraft.config import LossConfig, TermConfig
from semraft.config.recipes import RECIPES
from semraft.studies import Study

base = RECIPES["world-base"].config
world = replace(base.data.world, size=(64, 72), scenes=4)
base = replace(
    base,
    data=replace(base.data, crop=(64, 64), validation_pairs=2, workers=0, world=world),
    optim=replace(base.optim, steps=3, batch=1),
    num_updates=1, validation_updates=1, log_every=1, saved_pairs=1, device="cpu", precision="float32",
)
v1 = replace(base, loss=LossConfig(terms=(TermConfig(name="semantic-v1", weight=0.1),)))
study = Study(name="mine", about="a weaker V1", variants=dict(base=base, v1=v1), base="base", seeds=(0, 1))
"""


def run(command, exit_code=0):
    """Run a command, check its exit code and return its standard output."""
    with redirect_stdout(io.StringIO()) as printed:
        assert main.run(command.split()) == exit_code, command
    return printed.getvalue()


def run_and_stop(command):
    """Run a training command and send it SIGTERM during its first step."""

    def step_and_stop(*arguments, step=AdamW.step):
        step(*arguments)
        signal.raise_signal(signal.SIGTERM)

    with patch.object(AdamW, "step", step_and_stop):
        run(command, exit_code=1)


def write_stills():
    """Write labeled still images in CamVid's layout into `stills/`, and their pack."""
    images = np.random.default_rng(0).integers(0, 256, (2, 64, 72, 3), dtype=np.uint8)
    for split in ("train", "val"):
        for number, image in enumerate(images):
            for folder, array in ((split, image), (f"{split}annot", image[..., 0] // 24)):
                Path("stills", folder).mkdir(parents=True, exist_ok=True)
                cv2.imwrite(f"stills/{folder}/{split}_{100 * number:06}.png", array)
    run("data pack stills --dataset camvid --out stills-pack --workers 1")


@contextmanager
def small_adaptation():
    """Let `semraft adapt` take four pairs, and train and validate on little."""
    data = {"validation_pairs": 1, "workers": 0, "world": {"size": (64, 72), "photographs": False}}
    config = changed(RECIPES["files-adapt"].config, data=data, num_updates=1, validation_updates=1)
    with (
        patch.dict(RECIPES, {"files-adapt": Recipe("", config)}),
        patch("semraft.training.adaptation.MIN_PAIRS", 4),
        patch("semraft.inference.drive_targets.MIN_PAIRS", 4),
        patch("semraft.inference.targets.targets.MIN_PAIRS", 4),
    ):
        yield
