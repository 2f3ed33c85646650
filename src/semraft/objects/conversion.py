"""Conversion of what Python programs pass as `objects`."""

from collections.abc import Sequence
from typing import Any

from torch import Tensor

from semraft.objects.instances import Instances, Size
from semraft.objects.object_sources import number_objects

AnyObjects = Any
"""What `to_instances` takes. Detection objects are recognized by their attributes, so no type covers them."""


def to_instances(objects: AnyObjects, size: Size, name: str = "objects") -> Instances:
    """Convert the objects of one frame."""
    if isinstance(objects, Instances):
        return objects
    return Instances(
        number_objects(objects.cpu().numpy() if isinstance(objects, Tensor) else objects, size, name)
    )


def to_instances_per_pair(objects: AnyObjects, sizes: Sequence[Size]) -> list[Instances | None]:
    """Convert the objects of a batch of image pairs."""
    is_batch = isinstance(objects, Tensor) and objects.ndim == 3 and len(objects) == len(sizes)
    each = list(objects) if is_batch else [objects] * len(sizes)
    return [None if one is None else to_instances(one, size) for one, size in zip(each, sizes, strict=True)]
