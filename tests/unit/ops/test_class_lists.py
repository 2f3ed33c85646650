"""Lists of classes get distinct colors, and labels are converted between them without guessing."""

import pytest

from semraft.ops.class_lists import BLACK, join_lists, training_lookup, with_distinct_colors
from semraft.ops.classes import CLASSES
from semraft.sample import NamedClass
from tests.unit.ops.class_lists import named, numbered


def test_stated_colors_stay_and_all_others_are_distinct():
    stated = NamedClass("cone", (9, 8, 7)), NamedClass("bump", (9, 8, 7))
    classes = (*named("auto:car _background_ van:car"), *stated, *numbered(0, 250))
    colors = [entry.color for entry in with_distinct_colors(classes)]
    assert colors[:2] == [CLASSES[10].color, BLACK]
    assert colors[3] == (9, 8, 7)
    assert len(set(colors)) == 255


def test_lists_are_joined_by_name_while_a_label_image_can_hold_them():
    joined = join_lists([named("background speed_bump"), named("cone Speed-Bump")])
    assert [entry.name for entry in joined] == ["background", "speed_bump", "cone"]
    assert len(join_lists([numbered(0, 200), numbered(100, 255)])) == 255
    with pytest.raises(ValueError, match=r"256 classes.*255"):
        join_lists([numbered(0, 200), numbered(100, 256)])


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        ("cone car:car sky:sky", "background auto:car cone", [2, 1, 0]),
        ("cone car:car sky:sky", "auto:car bump", [255, 0, 255]),
        ("car:car", "background van:car taxi:car", [255]),
        ("bus:large_vehicle truck:large_vehicle", "background bus:large_vehicle", [1, 255]),
    ],
)
def test_labels_are_converted_by_name_then_by_common_class(source, target, expected):
    lookup = training_lookup(named(source), named(target))
    assert lookup.tolist() == expected + [255] * (256 - len(expected))
