"""The class numbers of common segmenters, by which a class map on a background of 0 can be noticed."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

MIN_CAR_FRAC = 0.25
"""Cars cover at least this fraction of the labeled pixels. Fewer cars gain little from being separated."""
MIN_TRAFFIC_FRAC = 0.75
"""At least this fraction of the numbers stands for people and vehicles."""


class _Numbers(NamedTuple):
    car: int
    others: tuple[int, ...]
    """The numbers of people and of the other vehicles."""


_TABLES = {
    "Pascal VOC": _Numbers(7, (2, 6, 14, 15, 19)),
    "Cityscapes' trainIds": _Numbers(13, (11, 12, 14, 15, 16, 17, 18)),
    "Cityscapes' labelIds": _Numbers(26, (24, 25, 27, 28, 29, 30, 31, 32, 33)),
    "COCO": _Numbers(3, (1, 2, 4, 6, 7, 8)),
    "ADE20K": _Numbers(20, (12, 80, 83, 102, 116, 127)),
    "semraft's common classes": _Numbers(10, (8, 9, 11)),
}


def find_car_class(images: Sequence[np.ndarray]) -> tuple[int, str] | None:
    """Return the number and the table of the cars if the numbers in some images may be classes.

    Track ids can have the same numbers by chance.
    """
    labeled = np.concatenate([image[(image > 0) & (image != 255)] for image in images])
    numbers, pixels = np.unique(labeled, return_counts=True)
    if len(numbers) == numbers.max(initial=0):  # Objects are usually numbered without gaps.
        return None
    fractions = pixels / pixels.sum()
    for name, (car, others) in _TABLES.items():
        car_frac = fractions[numbers == car].sum()
        traffic_frac = np.isin(numbers, (car, *others)).mean()
        if car_frac >= MIN_CAR_FRAC and traffic_frac >= MIN_TRAFFIC_FRAC:
            return car, name
    return None
