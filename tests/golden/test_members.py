"""A class that the last release offered gains a public member only by a decision that is recorded here."""

import json

from semraft.models.network import FlowNetwork
from tests.releases.documented import value_of
from tests.releases.freeze import interface_file
from tests.releases.history import RELEASES
from tests.releases.write_interface import members_by_base

RELEASED = json.loads(interface_file(RELEASES[-1]).read_text("utf-8"))["members"]
NEW_MEMBERS = {
    "AugmentConfig.compression_probability": "an option of training",
    "AugmentConfig.min_compression_crf": "an option of training",
    "AugmentConfig.max_compression_crf": "an option of training",
}
"""`Class.member` -> why it is public, for each member that the last release lacks."""
ADVICE = """\
These members of stable classes are new: {names}.
Each can collide with a layer or an attribute in a user's subclass, and every later release must keep it.
Start the name with an underscore, or make it a function. If users need it, check that a subclass can still
assign this name, and add it with its reason to NEW_MEMBERS in tests/golden/test_members.py."""


def gained_members():
    """Return `Class.member` for each method, property, field and attribute that the last release lacks."""
    return {
        f"{base}.{member}"
        for name, released in RELEASED.items()
        for base, members in members_by_base(value_of(name)).items()
        for member in members.difference(released)
    }


def test_each_new_member_of_a_stable_class_is_a_decision():
    gained = gained_members()
    undecided = sorted(gained - NEW_MEMBERS.keys())
    assert not undecided, ADVICE.format(names=", ".join(undecided))
    assert gained == NEW_MEMBERS.keys(), "remove the members that are released or gone from NEW_MEMBERS"


def test_a_new_method_and_the_attribute_that_it_sets_are_found(monkeypatch):
    def warm_up(self, other):
        self.is_warm = other.is_cold = self._calls = True

    before = gained_members()
    monkeypatch.setattr(FlowNetwork, "warm_up", warm_up, raising=False)
    assert gained_members() - before == {"FlowNetwork.warm_up", "FlowNetwork.is_warm"}
