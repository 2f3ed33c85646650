"""The score that selects best.pt, and the line that training prints."""

import pytest

from semraft.runs.scores import DECODER_FROZEN, FLOW_FROZEN, best_score, score_of
from semraft.training.progress.score_lines import validation_line

VALIDATIONS = {
    1: {"epe": 1.0, "miou_pct": 30.0, "covered_f1_pct": 10.0},
    2: {"epe": 2.0, "miou_pct": 50.0, "covered_f1_pct": 10.0},
    3: {"epe": 2.0, "miou_pct": 30.0, "covered_f1_pct": 20.0},
}


@pytest.mark.parametrize(
    ("flags", "best"), [((), 1), ((FLOW_FROZEN,), 2), ((FLOW_FROZEN, DECODER_FROZEN), 3)]
)
def test_the_trained_part_selects_the_best_step(flags, best):
    frozen = dict.fromkeys(flags, 1.0)
    validations = [
        [score_of(step, "flow only", {"epe": values["epe"]} | frozen), score_of(step, "all", values | frozen)]
        for step, values in VALIDATIONS.items()
    ]
    assert best_score(validations).step == best


def test_still_images_print_their_miou_and_no_invented_score():
    score = score_of(5, "files-val", {"valid": 0, "epe": None, "miou_pct": 41.0})
    assert (
        validation_line({5: [score]}, 5) == "step 5: files-val mIoU 41.0%, temporal consistency not measured"
    )


def test_the_constant_error_of_a_frozen_flow_selects_nothing():
    assert best_score([[score_of(1, "kitti", {"epe": 1.0, FLOW_FROZEN: 1.0})]]) is None
