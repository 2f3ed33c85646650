"""The scripts that compute the numbers of benchmarks/results/side-studies.md."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from benchmarks.results import answer
from benchmarks.results.answer import add_results, runs_of
from benchmarks.results.answer_tables import change, pooled_change
from benchmarks.results.late import course, late_change

from semraft.results.analysis.runs import load_run
from semraft.studies.built_in.answer import ANSWER, REAL
from tests.unit.results.analysis.fake_runs import make_run, make_study


def test_results_of_other_variants_and_starts_are_kept(tmp_path: Path) -> None:
    path, names = tmp_path / "answer.json", [*ANSWER.variants, *REAL.variants]
    for start, variants, epe in (("public", names, 1), ("small", names[:1], 2), ("public", names[:1], 3)):
        runs = [{"variant": v, "seed": 0, "split": "world-val", "metrics": {"epe": epe}} for v in variants]
        add_results(path, start, {"runs": runs_of({"runs": runs})})
    found = [run["metrics"]["epe"] for run in json.loads(path.read_text("utf-8"))["runs"]]
    assert found == [3, *[1] * (len(names) - 1), 2]


def test_a_late_rise_is_measured_between_the_planned_steps(tmp_path: Path) -> None:
    logged = {"val": {step: {"epe": step / 1000} for step in range(0, 6001, 500)}}
    rising = course(replace(load_run(make_run(tmp_path / "a")), steps=6000, logged=logged), "val", "epe")
    assert late_change([rising, rising]).startswith("3.250 | 5.750 | +76.9 %")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("against", "titles", "difference"),
    [
        ("", "static-base | static-pictures | static-things", "-0.500"),
        ("static-pictures", "static-pictures | static-base | static-things", "-0.200"),
    ],
)
def test_a_table_has_one_regime_against_the_reference_that_was_asked_for(
    against: str,
    titles: str,
    difference: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    effects = {"static-base": 0, "static-pictures": -0.3, "static-things": -0.5, "dense-base": -1}
    study = make_study(tmp_path, {name: [effect] * 3 for name, effect in effects.items()})
    changes = {"base": "static-base", "protocol": {"model.weights": ""}}
    (study / "study.json").write_text(
        json.dumps(json.loads((study / "study.json").read_text("utf-8")) | changes)
    )
    monkeypatch.setattr(answer, "METRICS", {"epe": "all pixels"})
    answer.main(answer.Options(study, against=against))
    first, _, row = capsys.readouterr().out.splitlines()[:3]
    assert first == f"| EPE, px | {titles} |"
    assert row.split(" | ")[-1].startswith(difference)


def test_a_change_has_the_interval_over_seeds_and_scenes_where_there_is_one() -> None:
    found = {"difference": -1.0, "relative_pct": [-25, -30, -20], "by_seed": dict.fromkeys("01234")}
    assert change(found | {"crossed": {"low": -2.2, "high": 0.2}}) == "-25.0 (-55.0 to +5.0)"
    few = {"crossed": {"low": None, "high": None}, "by_seed": dict.fromkeys("012")}
    assert change(found | few) == "-25.0 (-30.0 to -20.0), 3 seeds"


def test_cells_that_share_seeds_count_once_for_each_seed() -> None:
    runs = [
        {"start": start, "regime": "c", "variant": variant, "seed": seed, "metrics": {"kitti_epe": epe}}
        for seed in range(5)
        for start, base in (("small", 4 + seed), ("public", 2))
        for variant, epe in (("base", base), ("v1", base * (1 - seed / 10)))
    ]
    # 0, -10, ..., -40 % have a standard error of 7.07, and t is 2.776 for five seeds.
    assert pooled_change(runs, [("small", "c", "v1"), ("public", "c", "v1")]) == "-20.0 % (-39.6 to -0.4)"
