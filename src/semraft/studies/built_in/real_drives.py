"""The study `real-drives`, which tests on real frames whether labels make a better network.

benchmarks/results/side-studies.md has its results, and the commands that prepare its data.
"""

from semraft.config import ModelConfig, OptimConfig, changed, with_terms
from semraft.config.recipes import OBJECT_WEIGHT, RECIPES
from semraft.studies.study import Study

_FRAMES = RECIPES["files-frames"].config
_LIDAR = changed(
    _FRAMES,
    data={"train": "kitti-raw", "validation": ("kitti", "kitti-2012"), "crop": (128, 384), "truth_frac": 1.0},
    model=ModelConfig(arch="small", weights="raft-small", recompute="nothing"),
    loss={"terms": ()},
    optim=OptimConfig(steps=200, batch=1, learning_rate=1.5e-4, ema=0.994),
    num_updates=6,
    validate_every=200,
    validate_start=False,  # The study scores the initial weights once for all runs.
)
_CENSUS = changed(_LIDAR, data={"truth_frac": 0.0}, loss=_FRAMES.loss)
_REFINED_LABELS = changed(_LIDAR, data={"train": "files-refined-labels"})

REAL_DRIVES = Study(
    name="real-drives",
    about="fine-tune on real drives with lidar, census or the refined flow, each without and with labels; "
    "needs --data.root (benchmarks/results/side-studies.md)",
    question="Do labels make a better network on real drives?",
    metric="fl",
    experiment=True,
    variants={
        "lidar": _LIDAR,
        "lidar-v1": with_terms(_LIDAR, "semantic-v1:0.5"),
        "census": _CENSUS,
        "census-labels": changed(_CENSUS, loss=RECIPES["files-unsupervised"].config.loss),
        "refined": changed(_LIDAR, data={"train": "files-refined"}),
        "refined-labels": _REFINED_LABELS,
        # This variant is judged by `fl_objects`, because it is meant to help on vehicles.
        "refined-objects": with_terms(_REFINED_LABELS, OBJECT_WEIGHT),
    },
    base="lidar",
    seeds=(0, 1, 2),
    may_differ=("loss", "data.train", "data.truth_frac"),
    against={"census-labels": "census", "refined-labels": "refined", "refined-objects": "refined-labels"},
)
