"""The interface of release 0.2.0, for the callers that do not use `open_objects` yet."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from semraft.objects import InputFrames, ObjectOptions, open_objects, to_instances


class ObjectSource(NamedTuple):
    objects_of: Callable[[str, np.ndarray], np.ndarray]
    description: str


def number_objects(objects: np.ndarray, size: tuple[int, ...], name: str = "objects") -> np.ndarray:
    return to_instances(objects, size, name).ids


def open_object_source(objects: str, device: Any, many_frames: bool = True, **options: Any) -> ObjectSource:
    def objects_of(name: str, image: np.ndarray) -> np.ndarray:
        frames = InputFrames.of_images([Path(f"{name}.png")], image.shape)
        return (
            open_objects(objects, frames, ObjectOptions(**options), device)
            .instances(frames.all[0], image)
            .ids
        )

    return ObjectSource(objects_of, objects)
