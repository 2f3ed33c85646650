"""The selected flow on its way through the corrections, and its conversion to a scene."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.choice.selection import Selection
from semraft.inference.estimator.scene.corrections.moving import static_parallax
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Positions,
    Region,
    from_half_grid,
)
from semraft.inference.estimator.scene.cropping import Picture
from semraft.ops.kernels.side_tasks import SideTask
from semraft.sample import Flow
from semraft.sample.geometry.sizes import resize_flow, resize_mask, scaling
from semraft.sample.geometry.types import Scene


class Proposed(NamedTuple):
    """A picture with its candidate flows."""

    picture: Picture
    proposals: Proposals
    dense_flow: Flow
    """The input flow at the working size, or DIS if there is none."""

    @property
    def is_rejected(self) -> bool:
        """Whether the pair shows no rigid scene."""
        return self.proposals.geometry.motion is None


class Draft(NamedTuple):
    """A flow, and what it was selected from. Each correction takes a draft and returns the next one.

    To save a copy, a correction may overwrite the flow of the draft that it takes.
    """

    picture: Picture
    proposals: Proposals
    selection: Selection
    objects: ObjectIds | None
    """The labeled objects, at the size of the flow."""
    flow: Flow
    targets: Positions
    """The flow's targets on the half grid."""
    moving: Region
    """The points that move independently. It is empty until `mark_moving` has run."""

    def with_flow(self, flow: Flow) -> Draft:
        """Replace the flow and its targets."""
        return self._replace(flow=flow, targets=flow_to_targets(flow, self.proposals.pair))


def flow_to_targets(flow: Flow, pair: ImagePair) -> Positions:
    """Return the targets of the half grid under a flow of any size."""
    return pair.targets_of(resize_flow(flow, pair.size))


def targets_to_flow(targets: Positions, pair: ImagePair, size: tuple[int, ...]) -> Flow:
    """Return the flow to the targets of the half grid, for images of any size."""
    factors = scaling(pair.size, size).diagonal()[:2, None, None].astype(np.float32)
    flow = (targets - pair.pixels) * factors
    return np.asarray(cv2.merge([from_half_grid(component, pair, size) for component in flow]))


def build_scene(draft: Draft, stays_reduced: bool = False) -> Scene:
    """Compute the depth from the final flow's targets, and return the scene at the size of the images.

    With `stays_reduced`, a scene that has less detail than the images keeps its smaller size.
    """
    picture, proposals, selection, objects, flow, targets, moving = draft
    pair = proposals.pair
    geometry = proposals.geometry
    size = flow.shape[:2]
    confidence = SideTask(from_half_grid, selection.confidence, pair, size)
    parallax = static_parallax(proposals, targets, moving)
    inverse_depth = SideTask(from_half_grid, parallax, pair, size) if geometry.status == "driving" else None
    static_flow = (
        targets_to_flow(geometry.camera.targets(parallax), pair, size) if geometry.motion else flow.copy()
    )
    is_unlabeled = (proposals.objects == 0) | proposals.added
    scene = Scene(
        flow=flow,
        confidence=confidence.result(),
        moving=from_half_grid(np.uint8(255) * (moving & is_unlabeled), pair, size) > 100,
        status=geometry.status,
        reason=geometry.reason,
        has_road=geometry.road is not None,
        camera=geometry.motion and geometry.motion.warped(scaling(pair.size, size)),
        inverse_depth=None if inverse_depth is None else inverse_depth.result(),
        static_flow=static_flow,
    )
    if objects is not None:  # A labeled object keeps its exact outline.
        is_moving = np.bincount(proposals.objects[moving], minlength=objects.max() + 1) > 0
        np.copyto(scene.moving, is_moving[objects], where=objects > 0)
        if proposals.box_background.any():
            scene.moving[resize_mask(proposals.box_background, objects.shape)] = False
    return picture.uncrop(scene, stays_reduced)
