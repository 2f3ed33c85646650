"""The mask of a hood as image editors save it."""

import numpy as np
import pytest
from PIL import Image

from semraft.inference.stream.options import read_fixed_mask

HOOD = np.zeros((36, 64), np.uint8)
HOOD[30:] = 255


def layer(color, mode="RGBA"):
    return Image.fromarray(np.dstack([np.full((*HOOD.shape, 3), color, np.uint8), HOOD])).convert(mode)


@pytest.mark.parametrize(
    "image",
    [
        layer(255),
        layer(0),
        layer((255, 0, 0)),
        layer(255, "LA"),
        layer(255, "P"),
        Image.fromarray(HOOD).convert("RGBA"),
    ],
    ids=["white", "black", "red", "gray", "palette", "opaque"],
)
def test_the_transparent_part_of_a_layer_is_the_scene(tmp_path, image):
    image.save(tmp_path / "hood.png")
    for mask in (tmp_path / "hood.png", np.asarray(image.convert("RGBA"))):
        np.testing.assert_array_equal(read_fixed_mask(mask), HOOD > 0)


def test_an_inverted_mask_is_refused():
    with pytest.raises(ValueError, match=r"mask marks 83%.*white on the hood"):
        read_fixed_mask(255 - HOOD)
