"""The numbering of the objects in an image."""

from dataclasses import replace

import numpy as np
from jaxtyping import Int32

from semraft.sample.instances import Instances, number_parts


def as_regions(objects: Instances) -> Instances:
    """Mark all objects as connected regions, each of which may hold several instances."""
    return replace(objects, is_region=np.ones(objects.count, bool))


def number_values(values: np.ndarray) -> tuple[Int32[np.ndarray, "H W"], np.ndarray]:
    """Number the values of an image other than 0 from 1. Return the numbers and the value of each."""
    ids, labeled = np.zeros(values.shape, np.int32), values != 0
    unique_values, inverse = np.unique(values[labeled], return_inverse=True)
    ids[labeled] = inverse + 1
    return ids, unique_values


def split_into_parts(values: np.ndarray) -> tuple[Int32[np.ndarray, "H W"], np.ndarray]:
    """Number the connected parts of each value other than 0. Return the numbers and the value of each."""
    value_ids, unique_values = number_values(values)
    ids, counts = np.zeros_like(value_ids), [0]
    for number, (left, top, right, bottom) in enumerate(Instances(value_ids).boxes, 1):
        parts = number_parts(value_ids[top:bottom, left:right] == number)
        ids[top:bottom, left:right][parts > 0] = parts[parts > 0] + counts[-1]
        counts.append(counts[-1] + int(parts.max()))
    return ids, np.repeat(unique_values, np.diff(counts))
