"""The rule for the upsampling, replayed on the trained mask heads of benchmarks/results/divergence.md."""

import json
from itertools import pairwise

import pytest

from semraft.config import RunConfig
from semraft.results.diagnosis.record import Record, series
from semraft.results.diagnosis.upsampling import COLLAPSED_WEIGHT
from semraft.results.diagnosis.upsampling_checks import upsampling_collapse
from tests.manual import ROOT

STORED = json.loads((ROOT / "benchmarks/results/stored/mask_head.json").read_text("utf-8"))
CURVES = {
    name: [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]
    for name, columns in STORED.items()
}


def find_collapse(curve):
    """Return the first row whose top weight passes the limit from below. A head may start sharp."""
    key = "upsampling_top_weight"
    return next((row for before, row in pairwise(curve) if before[key] <= COLLAPSED_WEIGHT < row[key]), None)


def warns(curve):
    """The softmax counts as rounded in every run, so that only the curve decides."""
    record = Record(config=RunConfig(altered=("half-softmax",)), pulse=series(curve), health=series([]))
    return upsampling_collapse(record).first_step is not None


@pytest.mark.parametrize("name", [name for name, curve in CURVES.items() if find_collapse(curve)])
def test_the_warning_comes_before_the_error_has_risen_by_3_percent(name):
    curve = CURVES[name]
    for count in range(1, curve.index(find_collapse(curve)) + 1):
        assert curve[count - 1]["epe"] < 1.03 * min(row["epe"] for row in curve[:count])
        if warns(curve[:count]):
            return
    pytest.fail("no warning came before the collapse")


@pytest.mark.parametrize("name", ["float32", "no-v1", "published-whole-error"])
def test_a_run_with_steady_logits_gets_no_warning(name):
    curve = CURVES[name]
    assert not any(warns(curve[:count]) for count in range(1, len(curve) + 1))
