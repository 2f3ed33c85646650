"""The metrics and anchors of a report on two variants with two seeds each, without its wording."""

import json
import re
from pathlib import Path

import pytest

from semraft.results.report.report import write_report
from tests.unit.results.analysis.fake_runs import make_run
from tests.unit.results.analysis.page import Page

GOLDEN = Path(__file__).with_name("report_outline.json")


def outline(page: Page) -> dict[str, list[object]]:
    """Return the metrics of the tables and the curves, and the anchors, to which users may link."""
    captions = [str(attributes.get("aria-label")) for tag, attributes in page.tags if tag == "figure"]
    return {
        "curves": [found[1] for caption in captions if (found := re.fullmatch(r"(\S+) over step", caption))],
        "columns": list(dict.fromkeys(cell.metric for cell in page.cells if cell.strata is None)),
        "strata": list(dict.fromkeys(cell.metric for cell in page.cells if cell.strata is not None)),
        "links": [a["href"] for tag, a in page.tags if tag == "a"],
    }


@pytest.mark.extended
def test_report_outline(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    runs = [
        make_run(tmp_path / f"{recipe}-seed{seed}", recipe, seed, epe)
        for recipe, epe in (("world-base", 2.0), ("world-semantic-v1", 1.5))
        for seed in (0, 42)
    ]
    write_report(runs, tmp_path / "report.html")
    page = Page((tmp_path / "report.html").read_text("utf-8"))
    found = outline(page)
    if request.config.getoption("--update-golden", default=False):
        GOLDEN.write_text(json.dumps(found, indent=2, ensure_ascii=False) + "\n")
    assert found == json.loads(GOLDEN.read_text("utf-8"))
    ids = {a["id"] for _, a in page.tags if "id" in a}
    assert {str(link).removeprefix("#") for link in found["links"]} <= ids
