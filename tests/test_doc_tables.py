"""The tables of accuracy and of times show the stored results of the present method."""

import re

import numpy as np
import pytest
from benchmarks.results import tables
from benchmarks.results.tables import Table, load_tables, load_times, report_table
from benchmarks.timing.data_loading import PREDICTION_S, STEP_S
from benchmarks.tools.write_tables import MANUAL, MARKED, PAGES, ROOT, build_tables, fill_page

WITH_TABLES = [page for page in PAGES if "<!-- table" in page.read_text("utf-8")]
FLOW_REVISION = 22
"""The last change of a pair's refined flow. tests/golden/test_unlabeled_flow.py guards it without labels."""
VIDEO_REVISION = 27
"""The last change of the flow of a video, which makes only the tables `OF_VIDEOS` stale."""
OF_VIDEOS = {
    *("cars-drives", "conditions-dashcams", "conditions-night", "conditions-streams"),
    *("dashcams", "held-out-dashcams", "history", "moving-objects", "sequences"),
    *("walkers", "walkers-first-spans"),
}
HELD_OUT = {"held-out", "held-out-cars", "held-out-compression", "held-out-dashcams", "held-out-vehicles"}
"""No script can measure these tables, because the folder of real data omits their pairs."""
WITHOUT_GEOMETRY = {"held-out-compression"}
"""These tables score only networks, so no revision of the method changes them."""


@pytest.mark.parametrize("page", WITH_TABLES, ids=lambda page: page.name)
def test_a_page_shows_the_stored_scores(page):
    text = page.read_text("utf-8")
    assert text == fill_page(text, build_tables()), "run `python -m benchmarks.tools.write_tables`"


def test_every_table_is_marked_on_one_page():
    marked = [mark["name"] for page in WITH_TABLES for mark in MARKED.finditer(page.read_text("utf-8"))]
    assert sorted(marked) == sorted(build_tables())


def test_the_scores_belong_to_the_present_method_or_name_their_release():
    revisions = dict.fromkeys(load_tables(), FLOW_REVISION) | dict.fromkeys(OF_VIDEOS, VIDEO_REVISION)
    stale = {name for name, revision in revisions.items() if load_tables()[name].method_revision < revision}
    in_manual = {mark["name"] for page in MANUAL for mark in MARKED.finditer(page.read_text("utf-8"))}
    assert stale & in_manual <= HELD_OUT, "measure them as benchmarks/README.md describes"
    texts = [page.read_text("utf-8") for page in WITH_TABLES]
    for name in stale - WITHOUT_GEOMETRY:
        (text,) = (text for text in texts if f"<!-- table: {name} -->" in text)
        assert f"release {load_tables()[name].release}" in text, name


def test_every_measured_time_on_the_page_on_performance_is_in_a_stored_table():
    prose = MARKED.sub("", (ROOT / "benchmarks/timing/README.md").read_text("utf-8"))
    times = re.findall(r"[\d.]*\d (?:CPU )?(?:ms|s|seconds|minutes|hours|times|frames per second)\b", prose)
    assert times == [f"{1000 * STEP_S:.0f} ms", f"{PREDICTION_S} s"]  # These are assumed for a GPU.
    assert "|" not in prose


def test_the_readmes_speedup_is_the_range_of_the_stored_rounds():
    speedups = {(network, library): text for network, library, _, text in load_times()["times-networks"].rows}
    ranges = [speedups[network, "torchvision"].split(" to ") for network in ("RAFT large", "RAFT small")]
    ends = np.array(ranges, float)
    assert f"[{ends.min():.1f} to {ends.max():.1f} times as fast]" in (ROOT / "README.md").read_text("utf-8")


def test_the_finding_on_v1_has_the_stored_interval():
    (row,) = (row for row in build_tables()["answer-large"].rows[:3] if row[1] == "V1")
    assert f" by {row[3]}," in (ROOT / "docs/findings.md").read_text("utf-8")


def test_stored_scores_replace_only_the_marked_table(tmp_path, monkeypatch):
    monkeypatch.setattr(tables, "STORED", tmp_path)
    table = Table({"method": "", "Fl": ".1f"}, [["a", np.float32(4.26)], ["b", None]])
    report_table("printed", table, store=False)
    report_table("mine", table, store=True)
    assert list(load_tables()) == ["mine"]
    page = "| before |\n\n<!-- table: mine -->\n\n{}\n\n<!-- end -->\n\n| after |\n"
    expected = "| method | Fl |\n| --- | --- |\n| a | 4.3 |\n| b | not measured |"
    assert fill_page(page.format("| old |"), load_tables()) == page.format(expected)
