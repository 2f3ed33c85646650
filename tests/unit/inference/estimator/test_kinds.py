"""The size and speed that an object is expected to have."""

import pytest

from semraft.inference.estimator.tracking.kinds import KINDS, kind_of


@pytest.mark.parametrize("name", ["", "class 7"])
def test_the_shape_decides_if_the_class_is_unknown(name):
    assert not kind_of(name, is_slender=True).is_vehicle
    assert kind_of(name, is_slender=False).is_vehicle


@pytest.mark.parametrize(("name", "kind"), [("Van", "van"), ("truck", "large_vehicle")])
def test_a_partly_hidden_vehicle_keeps_its_kind(name, kind):
    assert kind_of(name, is_slender=True) == KINDS[kind]
