"""A study that fine-tunes RAFT large on synthetic streets, and scores it on the roads of real dashcams.

    semraft study run examples/dashcam_study.py --weights raft-sintel.pth --data.root files=data/planes

It asks whether video compression in training helps, and whether the semantic loss V1 adds to it. The folder
holds a `files` dataset with the split `val` and the class `road`. docs/findings.md has the results.
"""

from semraft.config import RunConfig, changed, with_terms
from semraft.studies import Study

V1 = "semantic-v1:1,normalize=valid"  # This is its strength in the original study.

clean = changed(
    RunConfig(),
    data={
        "train": "world",
        "validation": ("files",),
        # A crop covers most of a frame's height, so nearly every crop shows a road in fast motion.
        "world": {"size": (200, 352), "interval_s": 0.125, "photographs": True, "scenes": 300},
        "crop": (128, 256),
        # A few hundred steps cannot teach a network everything, so the crops stay like a dashcam's frames.
        "augment": {
            "scale_probability": 0.0,
            "vertical_flip_probability": 0.0,
            "asymmetric_probability": 0.0,
            "eraser_probability": 0.0,
        },
        "workers": 0,
    },
    model={"arch": "auto", "weights": "raft-sintel.pth", "recompute": "nothing"},
    loss={"gamma": 0.85},
    # Without the moving average, some seeds move blank roads and hoods much too far.
    optim={"steps": 300, "batch": 1, "learning_rate": 1e-4, "ema": 0.995},
    num_updates=4,
    validation_updates=12,
    precision="float32",
    log_every=25,
    checkpoint_every=100,
    validate_every=300,
    validate_start=False,  # The study scores the initial weights once for all runs.
)
base = changed(clean, data={"augment": {"compression_probability": 0.7}})

study = Study(
    name="dashcams",
    about="RAFT large with and without compression and V1, scored on real dashcams",
    question="Do compression and the semantic loss V1 improve the flow on the roads of real dashcams?",
    metric="epe_road",
    variants={
        "base": base,
        "clean": clean,
        "v1": with_terms(base, V1),
        "v1-no-labels": with_terms(base, f"{V1},labels=none"),
    },
    base="base",
    seeds=(0, 1, 2),
    may_differ=("loss", "data.augment.compression_probability"),
)
