"""The scripts that make the numbers of docs/answer.md."""

import json
from dataclasses import replace
from pathlib import Path

from benchmarks.answer import add_results, runs_of
from benchmarks.late import course, late_change

from semraft.analysis.runs import load_run
from semraft.studies.answer import ANSWER, REAL
from tests.unit.analysis.fake_runs import make_run


def test_results_of_other_variants_and_starts_are_kept(tmp_path: Path) -> None:
    """Red when: the results of a day replace those of earlier days, or a repeated run counts twice."""
    path, names = tmp_path / "answer.json", [*ANSWER.variants, *REAL.variants]
    for start, variants, epe in (("public", names, 1), ("small", names[:1], 2), ("public", names[:1], 3)):
        runs = [{"variant": v, "seed": 0, "split": "world-val", "metrics": {"epe": epe}} for v in variants]
        add_results(path, start, {"runs": runs_of({"runs": runs})})
    found = [run["metrics"]["epe"] for run in json.loads(path.read_text())["runs"]]
    assert found == [3, *[1] * (len(names) - 1), 2]


def test_a_late_rise_is_measured_between_the_planned_steps(tmp_path: Path) -> None:
    """Red when: a window is off by one validation."""
    logged = {"val": {step: {"epe": step / 1000} for step in range(0, 6001, 500)}}
    rising = course(replace(load_run(make_run(tmp_path / "a")), steps=6000, logged=logged), "val", "epe")
    assert late_change([rising, rising]).startswith("3.250 | 5.750 | +76.9 %")
