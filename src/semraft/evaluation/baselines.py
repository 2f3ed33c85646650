"""Classical flow predictors, which are scored like networks and which any network should beat."""

from collections.abc import Iterable, Sequence
from typing import Literal

import numpy as np
from jaxtyping import Float32

from semraft.evaluation.background import readable
from semraft.evaluation.evaluate import Predict
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import FlowDataset, FlowSample

BASELINES = ("zero", "constant", "farneback", "dis")
"""The names of the predictors that use no network."""

_CONSTANT_STEP = 97  # The sampling stride. It is prime, so that no image column is favored.


def baseline(
    name: str,
    dataset: FlowDataset,
    indices: Sequence[int] | None = None,
    damaged: Literal["refuse", "skip"] = "refuse",
) -> Predict:
    """Return the baseline predictor with this name.

    `zero` predicts no motion. `constant` predicts the one vector that minimizes the pooled EPE on this
    dataset. It is fitted to the ground truth that it is scored on, so its score is optimistic. `farneback`
    and `dis` are OpenCV's methods.

    Raises:
        ValueError: The name is unknown, or `constant` finds no valid pixel.
        DamagedFile: `constant` cannot read a pair and `damaged` is "refuse".
    """
    if name == "zero":
        return lambda sample: [np.zeros_like(sample.flow)]
    if name == "constant":
        indices = range(len(dataset)) if indices is None else indices
        vector = best_constant(readable(dataset, indices, damaged, []))
        return lambda sample: [np.broadcast_to(vector, sample.flow.shape).copy()]
    if name == "farneback":
        return lambda sample: [opencv_flow(sample.image1, sample.image2, "farneback")]
    if name == "dis":
        return lambda sample: [opencv_flow(sample.image1, sample.image2, "dis")]
    raise ValueError(f"unknown baseline {name!r}: expected one of {', '.join(BASELINES)}")


def best_constant(samples: Iterable[FlowSample]) -> Float32[np.ndarray, " 2"]:
    """Estimate the geometric median of the ground truth, which is the constant flow with the lowest EPE.

    One valid pixel in 97 is used. Weiszfeld's algorithm runs with distances smoothed by 0.01 px, until the
    estimate changes by less than 1e-4 px.
    """
    vectors = np.concatenate(
        [np.zeros((0, 2)), *(sample.flow[sample.valid][::_CONSTANT_STEP] for sample in samples)]
    )
    if len(vectors) == 0:
        raise ValueError("the constant baseline needs valid ground truth, but the dataset has none")
    center = np.median(vectors, axis=0)
    for _ in range(1000):
        weight = 1 / np.sqrt(np.square(vectors - center).sum(1) + 0.01**2)
        previous, center = center, weight @ vectors / weight.sum()
        if np.abs(center - previous).max() < 1e-4:
            break
    return np.asarray(center, dtype=np.float32)
