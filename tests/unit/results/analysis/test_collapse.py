"""A run that collapses early has broken, although its training error never had a better level."""

import json

import numpy as np
import pytest

from semraft.config import changed
from semraft.results.analysis.summary import summarize_study
from semraft.studies.experiments.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.studies.study import override
from tests.property.drawn_studies import write_run

ZERO_FLOW_PX = 5.44
COLLAPSED = (1.86, 5.15, 5.4, 5.4, 5.4)
AT_ZERO_FLOW = (None, 5.4, 5.4, 5.4, 5.4)
IMPROVING = (1.86, 1.54, 1.47, 1.37, 1.35)


def outcome_of(
    folder, splits, training, findings=(), steps=40, weights="small", initial_px=None, is_old=False
):
    """Judge a run, given five validations per set, and its training errors as fractions of zero flow's."""
    schedule = {"optim": {"steps": steps}, "model": {"weights": weights}}
    study = override(STUDIES["viper"], lambda config: changed(config, **schedule))
    store_study(folder, study, ["base"])
    rng = np.random.default_rng(0)
    floor = {} if is_old else {"zero_flow_epe": ZERO_FLOW_PX}
    curve = {
        steps * at // 4: {split: {"epe": errors[at], **floor} for split, errors in splits.items()}
        for at in range(5)
        if all(errors[at] for errors in splits.values())
    }
    symptoms = [{"name": name, "first_step": 1} for name in findings]
    verdict = {"state": "worse", "first_step": 1, "symptoms": symptoms} if findings else None
    run, config = folder / "runs/base-seed0", study.job_config("base", 0)
    write_run(run, config, curve, verdict, rng)
    if initial_px:
        start = {0: {split: {"epe": initial_px} for split in splits}}
        write_run(folder / "initial/runs/base-seed0", config, start, None, rng)
    ratios = np.linspace(*training, 40) * rng.lognormal(0, 0.1, 40)
    lines = [
        {"step": steps * at // 40, "epe_px": 2 * ratio, "true_length_px": 2}
        for at, ratio in enumerate(ratios, 1)
    ]
    (run / "pulse.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines), "utf-8")
    outcome = summarize_study(folder, store=False)[1]["run_outcomes"][0]
    return outcome["kind"], outcome["first_step"]


@pytest.mark.parametrize(
    ("splits", "training", "options", "first_step"),
    [
        pytest.param([COLLAPSED], (1, 1), {"findings": ["oversized-updates"]}, 1, id="with a fault"),
        pytest.param([COLLAPSED], (1, 1), {}, 10, id="without a diagnosis"),
        pytest.param([COLLAPSED], (3, 1), {}, 10, id="after a spike"),
        pytest.param([AT_ZERO_FLOW], (1, 1), {"findings": ["term-too-heavy"]}, 1, id="unknown start"),
        pytest.param([AT_ZERO_FLOW], (1, 1), {"initial_px": 1.86}, 10, id="the start of the study"),
        pytest.param([AT_ZERO_FLOW], (1, 1), {"steps": 4000, "weights": ""}, 1000, id="from scratch"),
        pytest.param(
            [AT_ZERO_FLOW], (1, 1), {"steps": 4000, "is_old": True}, 1000, id="zero flow not scored"
        ),
        pytest.param([(1.86, 5, 4, 3.5, 3)], (1, 0.5), {"findings": ["spike"]}, 1, id="partly learned again"),
        pytest.param([COLLAPSED, IMPROVING], (1, 1), {"findings": ["spike"]}, 1, id="on one set"),
    ],
)
def test_an_early_collapse_is_a_break(splits, training, options, first_step, tmp_path):
    named = dict(zip(("kitti", "viper-val"), splits, strict=False))
    assert outcome_of(tmp_path, named, training, **options) == ("collapsed", first_step)


@pytest.mark.parametrize(
    ("splits", "training", "options"),
    [
        pytest.param([COLLAPSED], (0.4, 0.1), {"findings": ["worse-than-start"]}, id="overfitting"),
        pytest.param([COLLAPSED, IMPROVING], (0.4, 0.1), {"findings": ["spike"]}, id="with a spike"),
        pytest.param([COLLAPSED], (0.4, 0.4), {}, id="validated on other data"),
        pytest.param([AT_ZERO_FLOW], (1, 1), {"weights": ""}, id="too young"),
        pytest.param([AT_ZERO_FLOW], (1, 1), {"weights": "", "findings": ["spike"]}, id="young with a fault"),
        pytest.param([(20, 12, 9, 8, 7)], (3, 1.3), {"steps": 4000}, id="little motion"),
        pytest.param([(5.5, 5.5, 5.5, 11, 11)], (1, 0.95), {}, id="late rise of the validation alone"),
        pytest.param([(5.6, 5.5, 5.4, 5.3, 5.3)], (1, 1), {"steps": 4000}, id="as good as its start"),
    ],
)
def test_a_run_that_learns_or_still_may_has_not_broken(splits, training, options, tmp_path):
    named = dict(zip(("kitti", "viper-val"), splits, strict=False))
    assert outcome_of(tmp_path, named, training, **options)[0] in ("sound", "recovered")


@pytest.mark.parametrize(
    ("options", "kind"),
    [
        ({"initial_px": 1.86}, "sound"),
        ({"initial_px": 1.2}, "worse"),
        ({"initial_px": 1.86, "findings": ["spike"]}, "worse"),
        ({}, "worse"),
    ],
)
def test_beating_the_initial_weights_outweighs_hard_batches_at_the_end(options, kind, tmp_path):
    only_at_the_end = {"kitti": (None, None, None, None, 1.35)}
    assert outcome_of(tmp_path, only_at_the_end, (0.1, 0.8), **options)[0] == kind
