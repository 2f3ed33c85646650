"""What the prediction of one pair takes, apart from the network and its settings."""

from collections.abc import Collection
from dataclasses import replace
from typing import Literal, NamedTuple

import numpy as np

from semraft.drive.hints import Hints
from semraft.drive.optics.rectification import Rectifier
from semraft.drive.scene.correspondence.matches import ObjectIds
from semraft.geometry.sizes import resize_flow, resize_mask, shrink
from semraft.geometry.types import SceneOptions
from semraft.inference.network import (
    HEAD_OUTPUTS,
    HeadOutput,
)
from semraft.inference.objects.instances import Instances
from semraft.inference.settings import (
    TopPadding,
)
from semraft.sample import Flow, Image, Labels, Mask

Keep = Literal["all", "last"]
"""Whether to return the flows of all iterations or only the last one."""


class Request(NamedTuple):
    """What a caller wants from a pair. `estimate` describes the first four fields."""

    keep: Keep = "last"
    backward: bool = False
    top_padding: TopPadding = "half"
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS
    options: SceneOptions = SceneOptions()
    measures_lens: bool = True
    """Whether a pair without a known lens may show its own."""


class PairInputs(NamedTuple):
    """Two images, and all that is known of them in their pixels."""

    image1: Image
    image2: Image
    objects: ObjectIds | None = None
    hints: Hints = Hints()
    labels: tuple[Labels | None, Labels | None] = (None, None)
    """The classes of both images, for a network that is conditioned on them."""
    objects2: Instances | None = None
    """The objects of image 2, for the backward flow. Default: `objects`, moved along the flow."""
    flow: Flow | None = None
    """The flow of another method, which takes the place of a network's."""
    backward_flow: Flow | None = None
    """That method's flow from image 2 to image 1."""

    def rectified(self, rectifier: Rectifier, fixed: Mask | None) -> "PairInputs":
        """Convert the inputs of two distorted frames, with these fixed pixels, to the pinhole."""
        labels1, labels2 = (
            None if labels is None else rectifier.labels_to_pinhole(labels) for labels in self.labels
        )
        flow, backward_flow = (
            None if given is None else rectifier.flow_to_pinhole(given)
            for given in (self.flow, self.backward_flow)
        )
        return PairInputs(
            rectifier.image_to_pinhole(self.image1),
            rectifier.image_to_pinhole(self.image2),
            None if self.objects is None else rectifier.labels_to_pinhole(self.objects) * ~rectifier.unseen,
            rectifier.complete_hints(replace(self.hints, fixed=None), fixed),
            (labels1, labels2),
            flow=flow,
            backward_flow=backward_flow,
        )

    def reduced(self, size: tuple[int, ...]) -> "PairInputs":
        """Reduce the inputs to a height and width."""
        objects, labels1, labels2 = (
            None if id_map is None else resize_mask(id_map, size) for id_map in (self.objects, *self.labels)
        )
        flow, backward_flow = (
            None if given is None else resize_flow(given, size) for given in (self.flow, self.backward_flow)
        )
        return self._replace(
            image1=shrink(self.image1, size),
            image2=shrink(self.image2, size),
            objects=objects,
            hints=self.hints.resized(self.image1.shape[:2], size),
            labels=(labels1, labels2),
            flow=flow,
            backward_flow=backward_flow,
        )


def split_objects(objects: Instances | None, hints: Hints = Hints()) -> tuple[ObjectIds | None, Hints]:
    """Return the instance map of some objects, and the hints with what else is known of them."""
    if objects is None:
        return None, hints
    return objects.ids, replace(
        hints,
        classes=tuple(map(str, () if objects.classes is None else objects.classes)),
        regions=_flagged_numbers(objects.is_region),
        possible_cars=_flagged_numbers(objects.may_be_car),
    )


def _flagged_numbers(flags: np.ndarray | None) -> frozenset[int]:
    return frozenset(() if flags is None else (np.flatnonzero(flags) + 1).tolist())
