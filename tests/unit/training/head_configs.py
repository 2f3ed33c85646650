"""Configurations that train a network's heads."""

import torch

from semraft.config import changed, parse_term
from semraft.config.recipes import RECIPES

CPU = torch.device("cpu")
ALONE = changed(
    RECIPES["camvid"].config,
    data={
        "train": "world",
        "validation": ("world",),
        "validation_pairs": 1,
        "crop": (64, 96),
        "world": {"size": (72, 112), "scenes": 24},
        "workers": 0,
    },
    optim={"steps": 3, "batch": 1},
    num_updates=1,
    validation_updates=1,
    saved_pairs=0,
    device="cpu",
    precision="float32",
)


def with_only(config, *terms):
    return changed(config, loss={"terms": tuple(map(parse_term, terms))})
