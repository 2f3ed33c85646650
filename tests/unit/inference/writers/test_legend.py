"""The legend of the classes shows the user's names in any script."""

import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.inference.writers import lettering
from semraft.inference.writers.overlay_layout import _draw_legend
from semraft.inference.writers.panels import draw_class_legend
from semraft.sample import NamedClass
from tests.unit.ops.class_lists import numbered


def legend_of(name):
    return draw_class_legend([0], 200, classes=(NamedClass(name, (200, 0, 0)),))


@pytest.mark.parametrize(("name", "other"), [("яма", "люк"), ("בור", "גדר")])
def test_other_scripts_are_drawn_as_letters(name, other):
    if not any(path.name == "DejaVuSans.ttf" for path in lettering._font_files()):
        pytest.skip("the font DejaVu Sans is not installed")
    assert not np.array_equal(legend_of(name), legend_of(other))


def test_a_name_without_a_font_is_replaced_by_its_id(monkeypatch):
    monkeypatch.setattr(lettering, "FONT_FOLDERS", ())
    with pytest.warns(SemraftWarning, match="'ถนน' as class 0"):
        assert np.array_equal(legend_of("ถนน"), legend_of("class 0"))


def test_a_video_with_many_classes_shows_the_largest_in_a_fixed_height():
    classes = numbered(0, 150)
    few, many = (
        _draw_legend(np.array([ids], np.uint8), classes, 300, 24) for ids in ([3, 149, 149, 255], range(150))
    )
    assert few.shape == many.shape
    assert np.array_equal(few[:24], draw_class_legend([149, 3], 300, 24, classes))
