"""Run `semraft adapt` on a rendered drive with labels, and time its targets and its training."""

import shutil
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import numpy as np
from benchmarks.tools.footage import Footage, Motion, drive
from benchmarks.tools.gpu_check.setting import Row, Setting

import semraft
from semraft.data.files.pictures import write_ids, write_image
from semraft.inference.objects.sources import objects_of_sample
from semraft.inference.targets import targets
from semraft.storage import shipped

SPARE_FRAMES = 4
"""The drive has this many frames more than `adapt` needs, because a pair may have no reliable flow."""


def measure(setting: Setting) -> Iterator[Row]:
    root = setting.out / "adapt"
    shutil.rmtree(root, ignore_errors=True)
    write_drive(root, (96, 160) if setting.small else (192, 576))
    adapt = partial(
        semraft.adapt,
        root / "frames",
        root / "run",
        setting.weights or shipped.DEFAULT,
        objects=root / "objects",
        device=str(setting.device),
    )
    started = time.perf_counter()
    adapt(steps=0)
    yield {"stage": "targets", "seconds": time.perf_counter() - started}
    steps = 1 if setting.small else 100
    started = time.perf_counter()
    result = adapt(steps=steps)
    assert result.held_out_fl is not None
    before, after = result.held_out_fl
    yield {
        "stage": f"{steps} steps and their validations",
        "seconds": time.perf_counter() - started,
        "held-out Fl before": before,
        "held-out Fl after": after,
    }


def write_drive(root: Path, size: tuple[int, int]) -> None:
    """Write the frames of a drive at 10 m/s, and the true objects of each."""
    for kind in ("frames", "objects"):
        (root / kind).mkdir(parents=True)
    footage = Footage(motion=Motion(speed=10.0), frames_per_s=10.0)
    pairs = drive(0, 0, size, "val", frames=targets.MIN_PAIRS + SPARE_FRAMES, footage=footage)
    for number, pair in enumerate(pairs):
        write_image(root / f"frames/{number:06d}.png", pair.sample.image1)
        write_ids(root / f"objects/{number:06d}.png", objects_of_sample(pair.sample).astype(np.uint16))
