"""The cache of the images that are derived from a frame."""

import gc
import weakref

import numpy as np
import pytest

from semraft.sample.geometry.derived import enable_cache, to_gray
from semraft.sample.geometry.sizes import resize, shrink


@pytest.mark.extended
def test_only_a_shared_image_keeps_what_is_derived_from_it_and_only_while_it_lives():
    image = np.zeros((8, 12, 3), np.uint8)
    assert to_gray(image).max() == 0
    image += 9
    assert to_gray(image).min() == 9
    enable_cache(image)
    assert shrink(to_gray(image), (4, 6)) is shrink(to_gray(image), (4, 6))
    assert shrink(to_gray(image), (2, 3)).shape == (2, 3)
    assert resize(image, (8, 12)) is image
    gone = weakref.ref(image), weakref.ref(shrink(to_gray(image), (4, 6)))
    del image
    gc.collect()
    assert [one() for one in gone] == [None, None]
