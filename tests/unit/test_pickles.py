"""A pickle stays usable when its dataclass gains a field. `tests/releases` opens those of real releases."""

import pickle
from dataclasses import dataclass, field, is_dataclass, make_dataclass
from importlib import import_module

import pytest
import torch

from semraft.sample import Pair
from semraft.storage import pickles
from semraft.storage.pickles import MOVED_MODULES, accepts_old_pickles
from tests.documented import shown_names, value_of

LATER = [("number", int, 7), ("cache", dict, field(default_factory=dict))]


def release(monkeypatch, added, **options):
    """Define the class `Record` of this module as one release would."""
    kind = make_dataclass("Record", [("name", str), *added], **options)
    kind.__module__ = __name__
    monkeypatch.setitem(globals(), "Record", kind)
    return accepts_old_pickles(kind)


@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("slots", [False, True])
def test_new_fields_get_their_defaults(frozen, slots, monkeypatch):
    content = pickle.dumps(release(monkeypatch, [], frozen=frozen, slots=slots)("old"))
    later = release(monkeypatch, LATER, frozen=frozen, slots=slots)
    assert pickle.loads(content) == later("old", 7, {})


def test_values_of_a_later_release_are_not_dropped(monkeypatch):
    content = pickle.dumps(release(monkeypatch, LATER, frozen=True, slots=True)("new"))
    release(monkeypatch, [], frozen=True, slots=True)
    with pytest.raises(ValueError, match="later release"):
        pickle.loads(content)


def test_a_subclass_keeps_its_own_fields():
    @dataclass(frozen=True)
    class TimedPair(Pair):
        time_s: float

    pair = TimedPair.__new__(TimedPair)
    pair.__setstate__(["a", "road", {}, {}, 2.5])
    assert pair == TimedPair(id="a", scene="road", files={}, time_s=2.5)


def test_a_removed_field_is_dropped_and_the_next_one_keeps_its_value():
    pair = Pair.__new__(Pair)
    pair.__setstate__(["a", "road", {}, {}, None, True, frozenset({"labels1"})])
    assert pickle.loads(pickle.dumps(pair))._unread == pair._unread == {"labels1"}


def test_each_moved_module_exists():
    assert all(map(import_module, MOVED_MODULES.values()))


def test_torch_finds_a_moved_class(tmp_path, monkeypatch):
    monkeypatch.setitem(MOVED_MODULES, __name__, "semraft.sample")
    torch.save(release(monkeypatch, []), tmp_path / "old.pt")
    monkeypatch.setattr("semraft.sample.Record", Pair, raising=False)
    assert torch.load(tmp_path / "old.pt", weights_only=False, pickle_module=pickles) is Pair


def test_every_stable_dataclass_has_the_decorator():
    kinds = [kind for kind in map(value_of, shown_names()) if isinstance(kind, type) and is_dataclass(kind)]
    assert [kind for kind in kinds if vars(kind).get("__setstate__") is not Pair.__setstate__] == []
