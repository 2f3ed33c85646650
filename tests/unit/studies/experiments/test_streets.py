"""The table of the study `streets`."""

import json
from pathlib import Path

from benchmarks.results.streets import TABLES, format_table

DOCS = Path(__file__).parents[4] / "docs"


def test_the_page_has_the_numbers_of_the_results_file():
    results = json.loads((DOCS / "results/streets.json").read_text("utf-8"))
    for titles in TABLES:
        assert format_table(results, titles) in (DOCS / "answer.md").read_text("utf-8")
