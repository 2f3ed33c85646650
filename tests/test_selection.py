"""The lists that choose tests name existing paths, and every test that waits gets its turn."""

from collections import Counter
from itertools import chain

from tests import turns
from tests.collection import CORE, TESTS
from tests.releases.history import RELEASES
from tests.releases.stored import OPENED_IN_CI, files_of

IN_TURNS = list(chain(*turns.TURNS.values()))


def test_every_listed_path_exists():
    assert [path for path in (*CORE, *IN_TURNS) if not (TESTS / path).exists()] == []


def test_consecutive_commits_run_each_turn_once(monkeypatch):
    runs = Counter()
    for count in range(len(turns.TURNS)):
        monkeypatch.setattr(turns, "count_commits", lambda count=count: count)
        runs.update(set(IN_TURNS) - set(turns.waiting_paths()))
    assert runs == dict.fromkeys(IN_TURNS, 1)


def test_each_commit_opens_the_first_release_the_last_and_the_next_of_the_others(monkeypatch):
    first, *others, last = RELEASES
    for count, chosen in enumerate(others):
        monkeypatch.setattr(turns, "count_commits", lambda count=count: count)
        cases = [case for kind in set(OPENED_IN_CI.values()) for case in files_of(kind).args[1]]
        assert {case.id for case in cases if not case.marks} == {first, chosen, last}
