"""Two cars in a small frame, and a way to open label files for it."""

from pathlib import Path

import numpy as np

from semraft.config.label_models import ObjectOptions
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.sources import open_objects

SIZE = HEIGHT, WIDTH = 96, 160
FRAME = np.zeros((*SIZE, 3), np.uint8)
BOXES = np.array([[96, 40, 136, 64], [16, 44, 56, 76]])
CARS = np.zeros(SIZE, np.uint8)
for _number, (_left, _top, _right, _bottom) in enumerate(BOXES, 1):
    CARS[_top:_bottom, _left:_right] = _number


def open_for_video(path, count=2, name="clip.mp4", **options):
    return open_objects(path, InputFrames.of_video(Path(name), count, SIZE), ObjectOptions(**options))


def assert_two_cars(found, least=1.0):
    assert found.count == 2
    for number in (1, 2):
        own, true = found.ids == np.bincount(found.ids[number == CARS]).argmax(), number == CARS
        assert (own & true).sum() / (own | true).sum() >= least
