"""Score a stream on a real, noisy night, whose ground truth may be 2 px off."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np

import semraft
from semraft.inference.stream.stream import StreamResult

RATE = 15.0
SKY = np.s_[20:130, 250:800]
"""This part of the frames is sky (model-labelled)."""
PLAUSIBLE_M_S = 15, 45
"""The vehicle drives at 30 m/s, and the stream knows neither its lens nor its height."""
LEARNING_PAIRS = 5


def score_results(data: Path, results: Sequence[StreamResult]) -> dict[str, float]:
    """Score the results of all frames in `night_highway`."""
    names = sorted(file.stem for file in data.glob("night_highway/frames/*"))
    errors_px = []
    for file in sorted(data.glob("night_highway/flow/*")):
        flow = results[names.index(file.stem)].flow
        errors_px.append(semraft.evaluate_flow(flow, *semraft.read_flow(file, encoding="kitti"))["epe"])
    later = results[LEARNING_PAIRS:]
    low, high = PLAUSIBLE_M_S
    return {
        "EPE, px": np.mean(errors_px),
        "flow of the sky, px": np.mean([np.linalg.norm(pair.flow[SKY], axis=2) for pair in later]),
        "no plausible speed, pairs": sum(not low < (pair.speed_m_s or 0) < high for pair in later),
    }
