"""The tables of accuracy and of times show the stored results of the present method."""

import re

import numpy as np
import pytest
from benchmarks.results import tables
from benchmarks.results.tables import Table, load_tables, load_times, report_table
from benchmarks.timing.data_loading import PREDICTION_S, STEP_S
from benchmarks.tools.write_tables import MARKED, PAGES, ROOT, build_tables, fill_page

WITH_TABLES = [page for page in PAGES if "<!-- table" in page.read_text("utf-8")]
WITHOUT_LABELS = {"adaptation", "held-out", "other-cameras", "static-streets"}
UNLABELED_REVISION = 11
"""The last change of the flow without labels, which tests/golden/test_unlabeled_flow.py guards."""
OF_SEQUENCES = {"cars-drives", "history", "moving-objects", "sequences"}
SEQUENCE_REVISION = 16
"""The last change of the flow of a sequence."""
WITH_INSTANCES = {"cars-hard", "cars-world"}
INSTANCE_REVISION = 13
"""The last change of the flow with instance masks or boxes."""
CLASS_MAP_REVISION = 14
"""The last change of the flow with class maps, which the remaining tables include."""


@pytest.mark.parametrize("page", WITH_TABLES, ids=lambda page: page.name)
def test_a_page_shows_the_stored_scores(page):
    text = page.read_text("utf-8")
    assert text == fill_page(text, build_tables()), "run `python -m benchmarks.tools.write_tables`"


def test_every_table_is_marked_on_one_page():
    marked = [mark["name"] for page in WITH_TABLES for mark in MARKED.finditer(page.read_text("utf-8"))]
    assert sorted(marked) == sorted(build_tables())


def test_the_scores_belong_to_the_present_method():
    needed = dict.fromkeys(WITHOUT_LABELS, UNLABELED_REVISION)
    needed |= dict.fromkeys(OF_SEQUENCES, SEQUENCE_REVISION)
    needed |= dict.fromkeys(WITH_INSTANCES, INSTANCE_REVISION)
    stale = {
        name
        for name, table in load_tables().items()
        if table.method_revision < needed.get(name, CLASS_MAP_REVISION)
    }
    assert not stale, "measure them with the commands in benchmarks/README.md"


def test_every_measured_time_on_the_page_on_performance_is_in_a_stored_table():
    prose = MARKED.sub("", (ROOT / "docs/performance.md").read_text("utf-8"))
    times = re.findall(r"[\d.]*\d (?:CPU )?(?:ms|s|seconds|minutes|hours|times|frames per second)\b", prose)
    assert times == [f"{1000 * STEP_S:.0f} ms", f"{PREDICTION_S} s"]  # These are assumed for a GPU.
    assert "|" not in prose


def test_every_stored_round_meets_the_readmes_speedup():
    (bound,) = re.findall(r"at least ([\d.]+) times as fast", (ROOT / "README.md").read_text("utf-8"))
    speedups = {(network, library): text for network, library, _, text in load_times()["times-networks"].rows}
    for network in ("RAFT large", "RAFT small"):
        lowest, _ = speedups[network, "torchvision"].split(" to ")
        assert float(lowest) >= float(bound)


def test_stored_scores_replace_only_the_marked_table(tmp_path, monkeypatch):
    monkeypatch.setattr(tables, "STORED", tmp_path)
    table = Table({"method": "", "Fl": ".1f"}, [["a", np.float32(4.26)], ["b", None]])
    report_table("printed", table, store=False)
    report_table("mine", table, store=True)
    assert list(load_tables()) == ["mine"]
    page = "| before |\n\n<!-- table: mine -->\n\n{}\n\n<!-- end -->\n\n| after |\n"
    expected = "| method | Fl |\n| --- | --- |\n| a | 4.3 |\n| b | not measured |"
    assert fill_page(page.format("| old |"), load_tables()) == page.format(expected)
