"""The table of the stable interface in docs/reference/python.md is complete, and the versions are current."""

import re
import subprocess

import pytest

import semraft
from semraft import losses
from semraft.inference.revision import METHOD_REVISION
from tests.releases.documented import documented_names, stable_table, value_of, with_their_types
from tests.releases.history import RELEASES, ROOT, require_commit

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


def test_the_method_has_a_higher_revision_than_in_the_last_release():
    """Every release counts as a new method, because results differ too much by processor to compare."""
    require_commit(RELEASES[-1])
    command = ["git", "grep", "-h", "^METHOD_REVISION", RELEASES[-1], "--", "src"]
    released = re.search(r"\d+", subprocess.check_output(command, cwd=ROOT, text=True))[0]
    assert int(released) < METHOD_REVISION, "raise it in src/semraft/inference/revision.py"


@pytest.mark.parametrize(("ci", "outcome"), [("true", pytest.fail.Exception), ("", pytest.skip.Exception)])
def test_a_missing_release_is_a_failure_only_under_ci(ci, outcome, monkeypatch):
    monkeypatch.setenv("CI", ci)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match="0000000") as raised:
        require_commit("0000000")
    assert raised.type is outcome
