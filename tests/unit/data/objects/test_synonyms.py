"""The common class of names with a hyphen."""

import pytest

from semraft.data.labels.synonyms import common_class


@pytest.mark.parametrize(
    "name", ["pedestrian-crossing", "bus-stop", "tram-tracks", "Bicycle-Lane", "car-park-2"]
)
def test_a_place_is_not_the_object_that_it_is_named_after(name):
    assert common_class(name) == 255


@pytest.mark.parametrize("name", ["car-1", "car-parked", "person-walking", "motor-cycle", "wall-brick"])
def test_a_qualifier_keeps_the_class(name):
    assert common_class(name) == common_class(name.partition("-")[0]) != 255
