"""The files that state semraft's version agree."""

import semraft
from tests.manual import ROOT


def test_the_citation_and_the_changelog_name_this_version():
    assert f"\nversion: {semraft.__version__}\n" in (ROOT / "CITATION.cff").read_text("utf-8")
    assert f"\n## {semraft.__version__}\n" in (ROOT / "CHANGELOG.md").read_text("utf-8")
