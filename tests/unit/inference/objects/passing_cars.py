"""Frames and labels of two cars that drive in opposite directions."""

import cv2
import numpy as np

from semraft.sample.instances import Instances
from tests.unit.inference.objects.drawn import CARS, SIZE

TEXTURE = cv2.resize(np.random.default_rng(0).integers(0, 256, (24, 40, 3), np.uint8), SIZE[::-1])


def frame(number):
    """Car 1 drives left and car 2 right. Their numbers swap in every other frame."""
    image, ids = TEXTURE[::-1].copy(), np.zeros(SIZE, np.int32)
    for car, speed in ((1, -2), (2, 3)):
        mask = np.roll(car == CARS, speed * number, axis=1)
        image[mask], ids[mask] = np.roll(TEXTURE, speed * number, axis=1)[mask], car
    found = (
        Instances(np.array([0, 2, 1], np.int32)[ids], ("bus", "car"))
        if number % 2
        else Instances(ids, ("car", "bus"))
    )
    return image, found, ids


def track_map(found):
    return np.append(0, found.track_ids)[found.ids]
