"""The positions in the forest plot, and the cells of the map by stratum."""

from pathlib import Path
from typing import Any

import pytest

from semraft.results.analysis.summary import compare
from semraft.results.report.forest import STRIP_WIDTH, forests, linear_ticks, map_groups, shade, short_number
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
    assert len(epe.ticks()) > 2
    for at, label in epe.ticks():  # The ticks use the scale of the intervals.
        assert (at - zero) * -better["difference"] == pytest.approx(float(label) * (zero - mean), abs=0.1)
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


def test_the_map_has_every_stratum_once_in_its_group(numbers: dict[str, Any]) -> None:
    groups = map_groups(numbers, SPLIT, "epe")
    assert list(groups) == ["All", "Motion", "Visibility", "Class", "Iteration"]
    assert [label for label, _ in groups["Iteration"]] == [f"after {n}" for n in range(1, 7)]
    assert [label for label, _ in groups["Class"]] == ["car"]
    (label, (better, level)) = groups["All"][0]
    assert label == "all pixels"
    assert better is not None
    assert level is not None
    assert better["variant"] == "v1"
    assert shade(better) == ("gain", round(100 * -better["relative_pct"][0] / 20))
    assert shade(level)[0] == "loss"
    assert map_groups(numbers, SPLIT, "1px") == {}  # This metric has no strata.


def test_a_gain_of_accuracy_is_a_gain(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0,) * 3, "v1": (-0.3, -0.2, -0.4)})
    numbers = compare(finished_runs(study), {}, "base")
    for entry in numbers["comparisons"]:
        entry["metric"] = entry["metric"].replace("wauc", "wauc_moving")
    (rows,) = map_groups(numbers, SPLIT, "wauc").values()
    cell = rows[0][1][0]
    assert cell is not None
    assert cell["difference"] > 0
    assert shade(cell)[0] == "gain"


def test_ticks_are_round_numbers_written_as_they_are() -> None:
    for low, high, expected in [
        (1.3, 4.9, ["2", "3", "4"]),
        (0.0, 1e-4, ["0", "2.5e-5", "5e-5", "7.5e-5", "1e-4"]),
        (-20_000.0, 30_000.0, ["-20k", "0", "20k"]),
    ]:
        assert [short_number(tick) for tick in linear_ticks(low, high, 4)] == expected
