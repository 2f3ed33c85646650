"""The study `streets`, which trains on synthetic scenes and is judged on real ones, like the original.

docs/findings.md has its results.
"""

from semraft.config import LossConfig, changed
from semraft.config.recipes import RECIPES
from semraft.studies.built_in.objects import objects_and_control
from semraft.studies.built_in.original import with_v1_and_control
from semraft.studies.study import Study

_BASE = changed(
    RECIPES["pretrain-3"].config,
    data={
        "train": "world",
        "validation": ("kitti-2012", "world"),
        "validation_pairs": 64,
        # Small scenes and crops lack the fast motion of a real drive, and make the network worse on one.
        "crop": (160, 416),
        # The protocol was chosen on the world of seed 2, with only the base and the seed 100.
        "world": {"size": (288, 576), "interval_s": 0.15, "photographs": True, "seed": 31},
    },
    model={"arch": "auto", "weights": "raft-small"},
    loss=LossConfig(),
    optim={"steps": 300, "learning_rate": 1e-4, "ema": 0.996},
    num_updates=6,
    validation_updates=12,
    log_every=25,
    validate_every=300,
    validate_start=False,  # The study scores the initial weights once for all runs.
)

STREETS = Study(
    name="streets",
    about="V1, more weight on the objects, and their controls, trained on synthetic scenes and validated on "
    "KITTI 2012; eight minutes per run on one core",
    question="Do labels in synthetic training scenes improve the flow of real streets?",
    metric="fl",
    variants={**with_v1_and_control(_BASE), **objects_and_control(_BASE)},
    base="base",
    seeds=(0, 1, 2),
)
