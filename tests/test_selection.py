"""The lists that choose tests name existing paths and releases."""

from tests.collection import CORE, TESTS
from tests.releases.history import RELEASES
from tests.releases.kinds import KINDS
from tests.releases.stored import files_of


def test_every_listed_path_exists():
    assert [path for path in CORE if not (TESTS / path).exists()] == []


def test_every_release_is_opened_and_ci_opens_the_first_and_the_last():
    cases = [case for kind in KINDS for case in files_of(kind).args[1]]
    assert {case.id for case in cases} == set(RELEASES)
    assert {case.id for case in cases if not case.marks} == {RELEASES[0], RELEASES[-1]}
