"""What the scene estimation is given, at the size of the images and at its working size."""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import standardize
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.sample import Flow, Image, required
from semraft.sample.geometry.sizes import resize, resize_flow, resize_mask, shrink


class SceneInputs(NamedTuple):
    """Two images, and all that is known of them in their pixels."""

    image1: Image
    image2: Image
    flow: Flow | None
    """The input flow. None stands for DIS."""
    objects: ObjectIds | None
    hints: Hints

    @property
    def size(self) -> tuple[int, int]:
        """Height and width of the images."""
        return self.image1.shape[0], self.image1.shape[1]

    def reduced(self, size: tuple[int, ...]) -> SceneInputs:
        """Reduce everything to a height and width."""
        return self._resized(shrink(self.image1, size), shrink(self.image2, size))

    def standardized(self, size: tuple[int, ...]) -> SceneInputs:
        """Resize everything to a height and width, and standardize the levels of the images."""
        levels = required(self.hints.levels)
        first, second = (standardize(resize(image, size), levels) for image in (self.image1, self.image2))
        return self._resized(first, second)

    def _resized(self, image1: Image, image2: Image) -> SceneInputs:
        size = image1.shape[:2]
        return SceneInputs(
            image1,
            image2,
            None if self.flow is None else resize_flow(self.flow, size),
            None if self.objects is None else resize_mask(self.objects, size),
            self.hints.resized(self.size, size),
        )


def limit_flow(flow: Flow) -> Flow:
    """Clip a flow at a distance that no match reaches, which keeps all products finite."""
    limit_px = 4 * max(flow.shape[:2])
    return np.ascontiguousarray(flow.clip(-limit_px, limit_px), np.float32)
