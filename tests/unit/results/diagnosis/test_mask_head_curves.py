"""The rule for the upsampling, replayed on the trained mask heads of benchmarks/results/divergence.md."""

import pytest
from benchmarks.results.mask_head.curves import find_best, find_collapse, load_runs

from semraft.config import RunConfig
from semraft.results.diagnosis.record import Record, series
from semraft.results.diagnosis.upsampling_checks import upsampling_collapse

CURVES = load_runs()


def warns(curve):
    """The softmax counts as rounded in every run, so that only the curve decides."""
    record = Record(config=RunConfig(altered=("half-softmax",)), pulse=series(curve), health=series([]))
    return upsampling_collapse(record).first_step is not None


@pytest.mark.parametrize("name", [name for name, curve in CURVES.items() if find_collapse(curve)])
def test_the_warning_comes_before_the_error_has_risen_by_3_percent(name):
    curve = CURVES[name]
    for count in range(1, curve.index(find_collapse(curve)) + 1):
        assert curve[count - 1]["epe"] < 1.03 * find_best(curve[:count])["epe"]
        if warns(curve[:count]):
            return
    pytest.fail("no warning came before the collapse")


@pytest.mark.parametrize("name", ["float32", "no-v1", "published-whole-error"])
def test_a_run_with_steady_logits_gets_no_warning(name):
    curve = CURVES[name]
    assert not any(warns(curve[:count]) for count in range(1, len(curve) + 1))
