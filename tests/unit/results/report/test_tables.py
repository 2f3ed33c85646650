"""The rows, best values and strata of the report's tables."""

from pathlib import Path

import pytest

from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.summary import compare
from semraft.results.report.tables import Table, tables
from tests.unit.results.analysis.fake_runs import SPLIT, make_run, rewrite


def two_variants(folder: Path) -> list[Run]:
    """Write base with seeds 0 and 42, and semantic with seeds 42 and 7, so that they share only seed 42."""
    scored = [("world-base", 0, 2.0), ("world-base", 42, 3.0)]
    scored += [("world-semantic-v1", 42, 2.5), ("world-semantic-v1", 7, 1.0)]
    return [
        load_run(make_run(folder / f"{recipe}-{seed}", recipe, seed, epe)) for recipe, seed, epe in scored
    ]


def table_of(runs: list[Run]) -> Table:
    (table,) = tables(compare(runs, {}, "world-base"))
    return table


@pytest.mark.parametrize("metric", ["epe", "fl", "1px", "wauc"])
def test_the_best_follows_the_direction_of_the_metric(tmp_path: Path, metric: str) -> None:
    table = table_of(two_variants(tmp_path)[1:3])
    marked = [row.metrics["epe"] for row in table.variant_rows if metric in row.best]
    assert marked == [2.5]


def test_equal_as_written_is_equally_best(tmp_path: Path) -> None:
    runs = two_variants(tmp_path)
    close = [rewrite(runs[1], SPLIT, epe=1.23411), rewrite(runs[2], SPLIT, epe=1.23409)]
    table = table_of(close)
    assert [("epe" in row.best, row.text("epe")) for row in table.variant_rows] == [(True, "1.234")] * 2


def test_nan_is_a_dash_and_never_best(tmp_path: Path) -> None:
    runs = two_variants(tmp_path)
    broken = [rewrite(runs[0], SPLIT, epe=None, fl=None), runs[1], runs[3]]
    table = table_of(broken)
    mean = table.variant_rows[0]
    assert mean.text("epe") == "-"
    assert "epe" not in mean.metrics  # One seed is NaN, so the mean is NaN too.
    assert all("epe" not in row.best for row in table.rows)
    assert table.rows[2].text("epe") == "3.000"


def test_strata_are_told_in_the_order_of_the_table(tmp_path: Path) -> None:
    table = table_of(two_variants(tmp_path))
    assert table.key_metrics == ["epe", "epe_image_mean", "epe_moving", "1px", "3px", "5px", "fl", "wauc"]
    assert table.by_stratum() == {
        "epe": {
            "all": "epe",
            "moving": "epe_moving",
            "occluded": "epe_occluded",
            "car": "epe_car",
        },
        "fl": {"all": "fl", "moving": "fl_moving"},
    }
