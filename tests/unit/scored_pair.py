"""A pair that exercises every threshold of the metrics."""

from typing import Any

import numpy as np

CLASS_NAMES = ("road", "sidewalk", "terrain", "building", "sky")


def make_pair(rng: np.random.Generator, height: int = 23, width: int = 31) -> dict[str, Any]:
    """Return a pair with errors and speeds below, above and exactly on the thresholds."""
    shape = (height, width)
    truth = rng.choice([0.0, 1.0, 6.0, 10.0, 40.0, 80.0], (*shape, 1)) * np.array([0.6, -0.8])
    truth = truth + rng.normal(0, 3, (*shape, 2)) * (rng.random((*shape, 1)) > 0.3)
    offset = rng.choice([0.0, 0.05, 1.0, 2.5, 3.0, 4.0, 5.0], (*shape, 1)) * np.array([0.0, 1.0])
    offset = offset + rng.normal(0, 1.5, (*shape, 2)) * (rng.random((*shape, 1)) > 0.3)
    return {
        "flow": (truth + offset).astype(np.float32),
        "flow_gt": truth.astype(np.float32),
        "valid": rng.random(shape) > 0.2,
        "labels": rng.choice(np.array([0, 1, 2, 3, 255], dtype=np.uint8), shape),
        "masks": {name: rng.random(shape) > 0.6 for name in ("moving", "occluded", "boundary", "noc")},
    }
