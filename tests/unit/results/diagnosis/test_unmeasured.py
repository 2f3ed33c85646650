"""A batch on which nothing could be measured is not a measurement of zero."""

import pytest

from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.run_diff import compare_records
from semraft.results.diagnosis.term_symptoms import dead_term
from semraft.results.report.diagnosis_section import beside, charts
from tests.unit.results.diagnosis.made_runs import ONSET, made, pulse, write_run

EMPTY = dict.fromkeys(("trusted_frac", "epe_px", "length_px", "true_length_px", "gradient_norm"), 0.0)


def mostly_empty():
    return [line | EMPTY if line["step"] >= ONSET and line["step"] % 4 else line for line in pulse()]


@pytest.mark.parametrize(
    ("norms", "steps"), [("111000111", []), ("1011100100100000", []), ("101101" + "0" * 20, [7])]
)
def test_a_term_is_dead_only_if_chance_does_not_explain_its_zeros(norms, steps):
    lines = [{"step": step, "gradient_norm_matching": float(norm)} for step, norm in enumerate(norms, 1)]
    assert [found.first_step for found in dead_term(made(healths=lines))] == steps


@pytest.mark.parametrize(("value", "steps"), [(1.0, []), (0.0, [40])])
def test_the_values_of_a_term_show_how_often_it_has_no_pixels(value, steps):
    pulses = [line | {"value_matching": value * (line["step"] % 2)} for line in pulse()]
    lines = [{"step": step, "gradient_norm_matching": 0.0} for step in (40, 80, 120)]
    assert [found.first_step for found in dead_term(made(pulses, lines))] == steps


def test_the_chart_leaves_out_batches_without_ground_truth(tmp_path):
    lines = mostly_empty()
    drawn = {chart.title: chart for chart in charts(diagnose(write_run(tmp_path / "run", pulses=lines)))}
    assert drawn["training error"].curves[0].x.tolist() == [line["step"] for line in lines if line["epe_px"]]


def test_errors_that_were_not_tested_are_not_called_alike():
    worse = made(pulse({"epe_px": 50.0}, onset=1)[:10])
    assert "too few" in " ".join(beside(compare_records(worse, made(), "other")))
