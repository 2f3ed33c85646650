"""The files that state semraft's version agree, and a new Python changes no recorded digest."""

import semraft
from semraft.storage.code_digests import code_digest
from tests.manual import ROOT


def test_the_citation_and_the_changelog_name_this_version():
    assert f"\nversion: {semraft.__version__}\n" in (ROOT / "CITATION.cff").read_text("utf-8")
    assert f"\n## {semraft.__version__}\n" in (ROOT / "CHANGELOG.md").read_text("utf-8")


def test_a_plugin_keeps_the_digest_that_python_3_11_has_recorded():
    source = b'import a\nfrom b import c\n\ndef f(x, *, y=0):\n    return {k: f"{x:>{y}}" for k in a.z}\n'
    assert code_digest(source) == "dd57f04ce7b8e487"
