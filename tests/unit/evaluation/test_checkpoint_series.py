"""Checkpoints are ordered by their step, and only the files of one training run form a series."""

import pytest

from tests.unit.evaluation.checkpoints import steps_of


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("100000_raft.pth 5000_raft.pth raft.pth", [[5000, 100000], [None]]),
        ("20230414_v1_900.pth 20230414_v1_80.pth", [[80, 900]]),
        ("raft_10k.pth raft_2.5k.pth", [[2500, 10000]]),
        ("epoch=10-step=900-val=1.25.ckpt epoch=2-step=80-val=3.00.ckpt", [[80, 900]]),
        ("checkpoint-900/model.safetensors checkpoint-80/model.safetensors", [[80, 900]]),
        ("900_seed1.pth 900_seed2.pth 80_seed1.pth 80_seed2.pth", [[80, 900], [80, 900]]),
        ("900_seed1.pth 900_seed2.pth", [[None], [None]]),
        ("80_w0.5.pth 900_w0.5.pth 80_w1.0.pth 900_w1.0.pth", [[80, 900], [80, 900]]),
        ("80_epe3.1_w0.5.pth 900_epe2.7_w0.5.pth 80_epe3.3_w1.0.pth", [[80, 900], [80]]),
        ("8_w0.5_g0.8.pt 9_w0.5_g0.8.pt 8_w0.5_g0.9.pt 8_w1.0_g0.8.pt", [[8, 9], [8], [8]]),
        ("80_w0.5.pth 900_w1.0.pth", [[80], [900]]),
        ("run1/900.pth run2/80.pth", [[None], [None]]),
        ("raft-kitti2012.pth raft-kitti2015.pth", [[None], [None]]),
    ],
)
def test_the_step_is_read_from_the_names(names, expected):
    assert steps_of(dict.fromkeys(names.split())) == expected


def test_a_stored_step_takes_precedence_over_the_name():
    assert steps_of({"1.pth": 900, "2.pth": 80}) == [[80, 900]]
