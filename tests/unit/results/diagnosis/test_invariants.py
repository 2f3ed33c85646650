"""Each violated invariant is reported, including missing ground-truth flow."""

import re
from dataclasses import replace
from typing import Any

import pytest

from semraft.config import ModelConfig, changed
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.invariants import flow_truth
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.verdict import judge
from tests.unit.results.diagnosis.made_runs import CONFIG, STEPS, made, pulse, set_from

LINE = {
    "rate_ratio": 1.0,
    "weight_matching": 0.5,
    "optimizer_steps_missing": 2.0,
    "clipped_ratio_max": 0.25,
    "false_still_samples": 0.0,
    "between_classes_frac": 0.02,
    "correlation_abs_max": 8.0,
    "seen_samples": 4.0,
    "swapped_samples": 0.0,
    "scaled_samples": 0.0,
    "flow_loss": 3.0,
    "l1_px": 3.0,
    "trusted_frac": 0.25,
    "batch_norm_sum": 12.5,
    "upsampling_top_logit": 2.0,
    "upsampling_mean_logit": 0.1,
    "upsampling_top_weight": 0.45,
}
ONCE = {
    "rate_ratio": 0.97,
    "optimizer_steps_missing": 3.0,
    "clipped_ratio_max": 1.0,
    "false_still_samples": 1.0,
    "between_classes_frac": 0.05,
    "correlation_abs_max": 31.0,
    "swapped_samples": 1.0,
    "scaled_samples": 3.0,
    "l1_px": 1.0,
    "trusted_frac": 0.5,
}
"""The values in which one line differs."""
NUMBERS = {
    "learning-rate": ["3.0%"],
    "optimizer-restart": ["3", "120"],
    "skipped-steps": ["3", "120"],
    "no-clipping": ["1"],
    "invalid-zeros": ["1", "480"],
    "label-resize": ["2.0%", "6%"],
    "half-overflow": ["31"],
    "term-too-heavy": [],
    "swapped-flow": ["1", "480"],
    "flow-scale": ["3", "480"],
    "normalization": ["1.000"],
    "no-flow-truth": ["25.0%"],
    "batch-norm": ["12.5"],
    "upsampling-collapse": [],
    "initial-weights": ["0.45"],
}
"""The numbers that the text of each check must state, in order."""
FROZEN = replace(CONFIG, model=ModelConfig(batch_norm="freeze"))


@pytest.mark.parametrize("name", CAUSES)
def test_the_sentence_of_an_invariant_that_holds(name: str) -> None:
    check = CAUSES[name].check
    lines = [{"step": step, **LINE, **(ONCE if step == 40 else {})} for step in range(1, STEPS + 1)]
    found = check(made(lines, config=FROZEN))
    assert found is not None
    assert (re.findall(r"\b\d[\d.]*%?", found.text), found.first_step) == (NUMBERS[name], None)
    assert check(made([{"step": 1}], config=FROZEN)) is None


@pytest.mark.parametrize(("probability", "causes"), [(0.0, ["flow-scale"]), (0.7, [])])
def test_compressed_pairs_may_align_better_with_rescaled_flow(probability: float, causes: list[str]) -> None:
    config = changed(CONFIG, data={"augment": {"compression_probability": probability}})
    record = made(set_from(pulse(), scaled_samples=1.0), config=config)
    assert [cause.name for cause in judge(record).causes] == causes


def test_batch_norm_may_learn_where_nothing_is_frozen() -> None:
    check = CAUSES["batch-norm"].check
    found = check(made())
    assert found is not None
    assert (found.first_step, "--model.batch-norm auto" in found.text) == (None, True)


def test_batch_norm_that_overflows_is_one_that_moves() -> None:
    check = CAUSES["batch-norm"].check
    lines = [{"step": step, "batch_norm_sum": 3.0 if step < 5 else None} for step in range(1, 9)]
    found = check(made(lines, config=FROZEN))
    assert found is not None
    assert found.first_step == 5


def with_truth(text: str, every: int = 1, **data: Any) -> Record:
    """Return a log line with one single-sample batch per letter. An x marks a batch with ground truth."""
    config = replace(
        CONFIG,
        data=replace(CONFIG.data, **data),
        optim=replace(CONFIG.optim, batch=1),
    )
    lines = [
        {"step": every * step, "trusted_frac": 0.3 * (mark == "x")} for step, mark in enumerate(text, start=1)
    ]
    return made(lines, [], config)


@pytest.mark.parametrize(
    ("record", "step"),
    [
        (with_truth("....."), 1),
        (with_truth("...."), None),
        (with_truth("....x..."), None),
        (with_truth("xx" + 19 * "."), None),
        (with_truth("xx" + 20 * "." + "x"), 3),
        (with_truth(8 * ".", truth_frac=0.25), None),
        (with_truth(45 * ".", truth_frac=0.25), 1),
        (with_truth(8 * ".", truth_frac=0.25, every=10), 10),
        (with_truth(60 * ".", truth_frac=0.0), None),
        (with_truth(8 * ".", train="world:1,kitti:3", pictures_only=("kitti",)), None),
        (with_truth(45 * ".", train="world:1,kitti:3", pictures_only=("kitti",)), 1),
        (with_truth(60 * ".", train="kitti", pictures_only=("kitti",)), None),
        (with_truth(8 * "." + "x", no_truth_in=("night",)), None),
        (with_truth("x" + 5 * ("x" + 21 * "."), no_truth_in=("night",)), None),
        (with_truth(40 * "x" + 40 * ".", no_truth_in=("night",)), 41),
    ],
)
def test_a_window_of_steps_without_one_valid_pixel(record: Record, step: int | None) -> None:
    """Five such lines are enough at the start of a run, and twenty later on."""
    found = flow_truth(record)
    assert found is not None
    assert found.first_step == step
    verdict = judge(record)
    assert (verdict.state, verdict.first_step) == ("healthy" if step is None else "worse", step)
