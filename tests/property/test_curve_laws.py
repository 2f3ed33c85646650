"""The printed step, the printed values and every claim on labels agree with the raw curves of a study.

The checks use nothing of the code that judges the curves.
"""

import re
import tempfile
from itertools import accumulate
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.property.raw_studies import CONTROL, INTERVAL, ZERO_FLOW_PX, summarize
from tests.tiers import search_size

pytestmark = pytest.mark.extended

LEARNING = (1.5, 1.25, 1.12, 1.06, 1.03, 1.01, 1.0)
"""The errors of a sound run, relative to its last one."""
CLAIM = (
    r"On ([\w-]+)[^.]*?(?:\.\d[^.]*?)*(labels help|labels do harm|labels trade|from the labels|of the labels)"
)


@st.composite
def courses(draw):
    """Draw the factors that a spike, a relapse, a lasting rise or a slow fall puts on a curve."""
    factors = [1.0] * len(LEARNING)
    if draw(st.booleans()):
        factors[draw(st.integers(1, len(factors) - 2))] = draw(st.floats(2, 5))
    if draw(st.booleans()):
        onset = draw(st.integers(1, len(factors) - 1))
        height, trend = draw(st.floats(2, 4)), draw(st.sampled_from([0.8, 1, 1.2]))
        factors[onset:] = [max(1, height * trend**at) for at in range(len(factors) - onset)]
    return factors


@st.composite
def studies(draw):
    names = [*draw(st.sampled_from([["training"], ["training"], []])), "kitti", "viper-val"][
        : draw(st.integers(2, 3))
    ]
    levels = {"base": 2.0, "v1": draw(st.sampled_from([1.6, 2.4])), CONTROL: 2.0}
    variants = {
        variant: [
            {name: [(level + seed / 500) * error for error in LEARNING] for name in names}
            for seed in range(4)
        ]
        for variant, level in levels.items()
    }
    for _ in range(draw(st.integers(0, 2))):
        runs = variants[draw(st.sampled_from(list(levels)))]
        factors = {name: draw(courses()) for name in names}
        for run in runs[: draw(st.sampled_from([1, 4]))]:
            for name in names:
                run[name] = [error * factor for error, factor in zip(run[name], factors[name], strict=True)]
    runs = variants[draw(st.sampled_from(list(levels)))]
    match draw(st.sampled_from(["", "", "", "missing", "halted"])):
        case "missing":
            runs[-1] = None
        case "halted":
            runs[-1] = {name: errors[:4] for name, errors in runs[-1].items()}
    return variants


def ratios_to_best(errors):
    return [error / best for error, best in zip(errors, accumulate(errors, min), strict=True)]


def stays_high(errors):
    return max(ratios_to_best(errors)) > 1.5 and errors[-1] > 1.2 * min(errors)


def onset_of(errors):
    return INTERVAL * (1 + max(at for at, error in enumerate(errors) if error < 1.2 * min(errors)))


def check_steps(answer, variants, kinds, before):
    curves = [errors for runs in variants.values() for run in runs if run for errors in run.values()]
    onsets = [
        onset_of(errors)
        for (variant, seed), kind in kinds.items()
        if kind in ("diverged", "collapsed", "suspected")
        for errors in variants[variant][seed].values()
        if stays_high(errors)
    ]
    if before and before["results"]:
        step = before["step"]
        assert all(step < onset for onset in onsets)
        assert all(ratios_to_best(errors)[step // INTERVAL] < 1.3 for errors in curves)
    if (
        onsets
        and (dated := re.findall(r"(?:from|by) steps? (\d+)", answer))
        and "than the start" not in answer
    ):
        assert min(map(int, dated)) <= min(onsets)
    for split, *values in re.findall(r"error on (\S+): start (\S+), best (\S+), last ([\d.]+)", answer):
        of_split = [run[split] for runs in variants.values() for run in runs if run]
        assert values in [[f"{error:.2f}" for error in (each[0], min(each), each[-1])] for each in of_split]


def check_claims(answer, variants):
    runs = [run for of_variant in variants.values() for run in of_variant]
    is_whole = all(run and len(run["kitti"]) == len(LEARNING) for run in runs)
    claims = dict(re.findall(CLAIM, answer))
    for split in claims:
        assert is_whole
        assert not any(stays_high(run[split]) or run[split][-1] >= ZERO_FLOW_PX for run in runs)
    if is_whole and all(errors[-1] == min(errors) < 2.5 for run in runs for errors in run.values()):
        has_gained = variants["v1"][0]["kitti"][-1] < 2
        assert list(claims.values()) == ["labels help" if has_gained else "labels do harm"]


@settings(max_examples=search_size(20, 120), deadline=None, derandomize=True)
@given(studies())
def test_the_answer_agrees_with_the_raw_curves(variants):
    with tempfile.TemporaryDirectory() as folder:
        summary = summarize(Path(folder), variants)
    answer = summary["verdict"]["headline"]
    kinds = {(run["variant"], run["seed"]): run["kind"] for run in summary["run_outcomes"]}
    check_steps(answer, variants, kinds, summary["before_break"])
    check_claims(answer, variants)
    if "No run got worse" in answer:
        validations = (
            run[name]
            for runs in variants.values()
            for run in runs
            if run
            for name in run.keys() - {"training"}
        )
        assert not any(errors[-1] > max(1.1 * min(errors), min(errors) + 0.1) for errors in validations)
    for (variant, seed), kind in kinds.items():
        if kind == "recovered":
            assert not any(map(stays_high, variants[variant][seed].values()))
