"""The per-pair scores of every validation."""

import math

import numpy as np

from semraft.runs.pair_scores import forget_pair_scores, read_pair_scores, scored_steps, write_pair_scores

ROWS = [
    {"split": "kitti", "id": "=straße", "scene": "", "epe": 0.1},
    {"split": "viper-val", "id": "b", "scene": "", "epe": math.inf, "epe_car": 1 / 3},
]


def test_scores_read_back_exactly(tmp_path):
    write_pair_scores(tmp_path, 50, ROWS)
    scores = read_pair_scores(tmp_path, 50)
    assert scores.pairs == [("kitti", "=straße"), ("viper-val", "b")]
    np.testing.assert_array_equal(scores.values, [[0.1, math.nan], [math.inf, 1 / 3]])
    assert scores.rows()["viper-val", "b"]["epe_car"] == 1 / 3


def test_repeated_steps_are_forgotten(tmp_path):
    assert scored_steps(tmp_path) == []
    for step in (0, 1_000_000, 200_000):
        write_pair_scores(tmp_path, step, ROWS)
    forget_pair_scores(tmp_path, 200_000)
    assert scored_steps(tmp_path) == [0, 200_000]
    forget_pair_scores(tmp_path)
    assert scored_steps(tmp_path) == []
