"""The four stages in which RAFT's authors train it (Teed and Deng, ECCV 2020).

The settings come from train_standard.sh, core/datasets.py and core/utils/augmentor.py in their repository.
Unlike there, crops of sparse data are placed uniformly instead of favoring the bottom and the sides.

On an unscaled KITTI frame, 19 % of their crops reach the bottom row and 13 % each side, against 1.1 % and 0.4
% here.
"""

import math

from semraft.config import AugmentConfig, DataConfig, OptimConfig, RunConfig, changed

CHAIRS = RunConfig(
    data=DataConfig(
        train="flying-chairs",
        validation=("sintel", "sintel-final"),
        crop=(368, 496),
        augment=AugmentConfig(min_log2_scale=-0.1, max_log2_scale=1.0),
    ),
    optim=OptimConfig(batch=10, learning_rate=4e-4, weight_decay=1e-4),
    validation_updates=32,
)

THINGS = changed(
    CHAIRS,
    data={
        "train": "flying-things",
        "crop": (400, 720),
        "augment": {"min_log2_scale": -0.4, "max_log2_scale": 0.8},
    },
    optim={"batch": 6, "learning_rate": 1.25e-4},
)

SPARSE_AUGMENT = {
    "stretch_probability": 0.0,
    "vertical_flip_probability": 0.0,
    "asymmetric_probability": 0.0,
    "brightness": 0.3,
    "contrast": 0.3,
    "saturation": 0.3,
    "hue_turns": round(0.3 / math.pi, 4),
}
"""The milder augmentation of the datasets with sparse ground truth, KITTI and HD1K."""

SINTEL_MIXTURE = {
    "sintel": 100 * 1041,
    "sintel-final": 100 * 1041,
    "kitti": 200 * 200,
    "hd1k": 5 * 1047,
    "flying-things-clean": 40302,
}
"""The weight of each dataset: the number of times that an epoch repeats it, times its number of pairs."""


def _sparse(name: str, min_log2_scale: float, max_log2_scale: float) -> str:
    """Format the entry of `data.augment_by_dataset` for a dataset with sparse ground truth."""
    values = {"min_log2_scale": min_log2_scale, "max_log2_scale": max_log2_scale, **SPARSE_AUGMENT}
    return f"{name}:" + ",".join(f"{field.replace('_', '-')}={value:g}" for field, value in values.items())


SINTEL = changed(
    THINGS,
    data={
        "train": ",".join(f"{name}:{weight}" for name, weight in SINTEL_MIXTURE.items()),
        "crop": (368, 768),
        "augment": {"min_log2_scale": -0.2, "max_log2_scale": 0.6},
        "augment_by_dataset": (_sparse("kitti", -0.3, 0.5), _sparse("hd1k", -0.5, 0.2)),
    },
    loss={"gamma": 0.85, "normalize": "all"},
    optim={"weight_decay": 1e-5},
)

KITTI = changed(
    SINTEL,
    data={
        "train": "kitti",
        "validation": ("kitti",),
        "crop": (288, 960),
        "augment": {"max_log2_scale": 0.4, "horizontal_flip_probability": 0.0, **SPARSE_AUGMENT},
        "augment_by_dataset": (),
    },
    optim={"steps": 50_000, "learning_rate": 1e-4},
    validation_updates=24,
)
