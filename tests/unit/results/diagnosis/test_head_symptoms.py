"""A run that trains only its heads is judged by their scores."""

import pytest

from semraft.config import changed
from semraft.config.recipes import RECIPES
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.rollback import Rollback, apply_rollbacks
from tests.unit.results.diagnosis.made_runs import write_run

CONFIG = changed(RECIPES["camvid"].config, optim={"steps": 600, "head_lr": 0.004})


@pytest.mark.parametrize(
    ("car_ious", "symptoms"),
    [
        ((20, 60, 56), []),
        ((20, 60, 20), ["head-worsening"]),
        ((0, 0, 0), ["head-collapse"]),
    ],
)
def test_the_heads_decide_although_the_frozen_flow_is_poor(tmp_path, car_ious, symptoms):
    shared = {"split": "camvid-val", "epe": 9, "zero_flow_epe": 1, "iou_pct_road": 80}
    metrics = [
        {"step": 200 * number, "iou_pct_car": iou, "miou_pct": (80 + iou) / 2, **shared}
        for number, iou in enumerate(car_ious, 1)
    ]
    pulses = [{"step": step, "total_loss": 1.0, "trusted_frac": 0.0} for step in range(20, 601, 20)]
    found = diagnose(write_run(tmp_path / "run", config=CONFIG, pulses=pulses, metrics=metrics))
    assert [symptom.name for symptom in found.verdict.symptoms] == symptoms
    assert (found.cause, found.experiments) == (None, None)


@pytest.mark.parametrize(("head", "state"), [("warp-occlusion", "healthy"), ("occlusion", "worse")])
def test_a_head_that_is_detached_from_the_flow_is_not_a_dead_term(tmp_path, head, state):
    config = changed(RECIPES["viper-heads"].config, model={"heads": ("segmentation", head)})
    healths = [{"step": step, "gradient_norm_occlusion": 0.0} for step in (60, 120, 180)]
    run = write_run(tmp_path / "run", config=config, healths=healths)
    assert diagnose(run).verdict.state == state


def test_a_rollback_lowers_the_rate_of_the_heads():
    rollback = Rollback(step=1, seen_at=2, first_step=2, cause="non-finite", evidence="", rate_frac=0.5)
    assert apply_rollbacks(CONFIG, [rollback]).optim.head_lr == 0.002
