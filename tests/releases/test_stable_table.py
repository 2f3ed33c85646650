"""The table of the stable interface in docs/reference/python.md is complete, and the versions are current."""

import semraft
from semraft import losses
from tests.documented import documented_names, stable_table, value_of, with_their_types
from tests.manual import ROOT

LISTED = stable_table(ROOT)


def test_every_exported_name_is_listed():
    exported = {f"{module.__name__}.{name}" for module in (semraft, losses) for name in module.__all__}
    assert exported - set(LISTED) == set()


def test_the_names_that_pages_use_and_their_types_are_listed():
    listed, used = {id(value_of(name)) for name in LISTED}, documented_names(ROOT)
    assert [name for name in used if id(value_of(name)) not in listed] == []
    assert [
        kind for kind in with_their_types(used) if isinstance(kind, type) and id(kind) not in listed
    ] == []


def test_the_citation_and_the_changelog_name_this_version():
    assert f"\nversion: {semraft.__version__}\n" in (ROOT / "CITATION.cff").read_text()
    assert f"\n## {semraft.__version__}\n" in (ROOT / "CHANGELOG.md").read_text()
