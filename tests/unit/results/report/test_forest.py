"""The positions in the forest plot, and the colors of the table by region."""

from pathlib import Path
from typing import Any

import pytest

from semraft.results.analysis.summary import compare
from semraft.results.report.forest import STRIP_WIDTH, forests, index_comparisons, shade
from semraft.results.report.report import write_report
from tests.unit.results.analysis.fake_runs import SPLIT, make_study
from tests.unit.results.analysis.page import Page
from tests.unit.results.summaries import finished_runs


@pytest.fixture
def numbers(tmp_path: Path) -> dict[str, Any]:
    """Return a summary in which v1 is about 0.3 px better than base, and v2 does not differ."""
    study = make_study(tmp_path, {"base": (0,) * 3, "v1": (-0.3, -0.2, -0.4), "v2": (0.1, -0.2, 0.15)})
    return compare(finished_runs(study), {}, "base")


@pytest.mark.extended
@pytest.mark.extended
def test_intervals_lie_in_order_and_on_one_scale(numbers: dict[str, Any]) -> None:
    (epe, *_) = forests(numbers, SPLIT)
    assert epe.metric == "epe"
    better, _ = epe.comparisons
    assert [entry["variant"] for entry in epe.comparisons] == ["v1", "v2"]
    for entry in epe.comparisons:
        low, high = (epe.at(entry["interval"][end]) for end in ("low", "high"))
        assert 0 < low < epe.at(entry["difference"]) < high < STRIP_WIDTH
        assert all(0 < epe.at(value) < STRIP_WIDTH for value in entry["by_seed"].values())
    zero, mean = epe.at(0.0), epe.at(better["difference"])
    assert epe.at(better["crossed"]["low"]) < mean < zero
    per_px = (zero - mean) / -better["difference"]
    assert (zero - epe.at(better["crossed"]["low"])) / -better["crossed"]["low"] == pytest.approx(
        per_px, rel=0.01
    )


def test_better_is_to_the_right_where_higher_is(numbers: dict[str, Any]) -> None:
    found = {forest.metric: forest for forest in forests(numbers, SPLIT)}
    assert found["1px"].at(found["1px"].comparisons[0]["difference"]) > found["1px"].at(0.0)


@pytest.mark.extended
@pytest.mark.extended
def test_one_seed_has_a_point_and_no_interval(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0,), "v1": (-0.3,)}, scenes=3)
    write_report([study], tmp_path / "report.html")
    page = Page((tmp_path / "report.html").read_text("utf-8"))
    drawn = [attributes.get("class") for _, attributes in page.tags]
    assert "over-both" not in drawn
    assert drawn.count("of-seed") == drawn.count("mean") > 0


def test_a_cell_is_shaded_by_its_gain_or_loss(numbers: dict[str, Any]) -> None:
    cells = index_comparisons(numbers, SPLIT)
    better = cells["v1", "epe_car"]
    assert shade(better) == ("gain", round(100 * -better["relative_pct"][0] / 20))
    assert shade(cells["v2", "epe_car"])[0] == "loss"
    assert cells["v1", "wauc"]["difference"] > 0
    assert shade(cells["v1", "wauc"])[0] == "gain"
