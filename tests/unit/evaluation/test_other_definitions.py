"""Metrics that other tools define differently are available under names of their own."""

import dataclasses

import numpy as np
import pytest

from semraft.evaluation.evaluate import evaluate
from semraft.metrics import measure, pool
from tests.helpers import make_sample
from tests.unit.evaluation.samples import make_dataset


def record(*errors_px):
    flow = np.float32([[(error, 0) for error in errors_px]])
    return measure(flow, np.zeros_like(flow), np.ones((1, len(errors_px)), bool))


def test_kitti_2012_averages_the_outlier_rate_over_pairs():
    scores = pool([record(4), record(0, 3, 2, 5)])
    assert (scores["outliers_3px_pct"], scores["outliers_3px_pct_image_mean"]) == (40, 62.5)


def test_springs_1px_counts_the_errors_above_1_px():
    scores = pool([record(0.5, 1, 1.5, 2)])
    assert (scores["1px"], scores["outliers_1px_pct"]) == (0.25, 50)


def test_the_original_study_scored_invalid_pixels_of_viper_as_zero_flow(rng):
    sample = make_sample(rng, 40, 50)
    valid, flow = np.indices((40, 50))[0] >= 10, np.full((40, 50, 2), (3, 4), np.float32)
    sample = dataclasses.replace(sample, dataset="viper", valid=valid, flow=flow * valid[..., None])
    scores = evaluate(lambda _: [flow], make_dataset([sample], "viper")).metrics
    assert (scores["1px"], scores["epe"]) == (1, 0)
    assert (scores["1px_invalid_as_zero"], scores["epe_invalid_as_zero"]) == pytest.approx((0.75, 1.25))
