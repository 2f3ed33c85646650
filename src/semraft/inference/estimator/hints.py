"""What is known about a pair before it is solved."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.imaging.levels import Levels
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import resize_mask, scaling
from semraft.sample.geometry.types import CameraMotion, Region
from semraft.sample.instances import Instances


@dataclass(frozen=True, slots=True)
class RoadMotion:
    """The camera's motion over a flat road."""

    camera: CameraMotion
    plane: Float[np.ndarray, " 3"]
    """The vector n for which the road has the inverse depth `n @ inv(K) @ (x, y, 1)`, as in `Scene`."""

    def warped(self, pixel_map: Matrix) -> RoadMotion:
        """Return the same motion for images that are cropped or resized by an affine map of their pixels."""
        return RoadMotion(self.camera.warped(pixel_map), self.plane)

    def reversed(self) -> RoadMotion:
        """Return the motion from image 2 to image 1."""
        rotation, translation = self.camera.rotation, self.camera.translation
        normal = rotation @ self.plane
        back = CameraMotion(self.camera.intrinsics, rotation.T, -rotation.T @ translation)
        return RoadMotion(back, normal / (1 + normal @ translation))


@dataclass(frozen=True, kw_only=True, slots=True)
class Hints:
    """Prior knowledge about a pair, in the pixels of its images."""

    intrinsics: Matrix | None = None
    fixed: Region | None = None
    """The pixels that are fixed to the camera. They get zero flow and are excluded from the fits."""
    road: RoadMotion | None = None
    """The road as fitted to a sequence. It replaces the search for the road in the pair."""
    likely_road: RoadMotion | None = None
    """Without `road`, the road that the pair's own patches suggest. It counts if the flow has lost it."""
    veiled: Region | None = None
    """The pixels of that road that show mainly reflections. Unless labeled, they get the road's flow."""
    is_stationary: bool = False
    """Whether the sequence shows that the camera is stationary. Only a clear drive on a road refutes it."""
    bodies: tuple[Body | None, ...] = ()
    """The predicted motion of each labeled object, starting with object 1."""
    incomplete: frozenset[int] = frozenset()
    """The labeled objects whose masks may be incomplete, because they were detected or propagated."""
    dropped: Region | None = None
    """The pixels of labels that are not passed as objects. They leave holes in the boxes that they cover."""
    classes: tuple[str, ...] = ()
    """The name of each labeled object's class, starting with object 1. It is empty if they have none."""
    regions: frozenset[int] = frozenset()
    """The labeled objects that are connected regions of a class, and so may hold several instances."""
    possible_cars: frozenset[int] = frozenset()
    """The labeled objects that a duplicate detection or an earlier frame has called a car."""
    is_trial: bool = False
    """Whether a better flow is computed if the pair is rejected. An uncertain stop is then rejected."""
    is_small_step: bool = False
    """Whether the pair is part of a drive at a video's frame rate, so that a brief search is enough."""
    levels: Levels | None = None
    """The contrast, noise and compression of the images. By default they are measured."""
    unseen: Region | None = None
    """The pixels of rectified images that lie outside the frames. They are not matched, but get a flow."""

    def cropped(self, rows: slice, columns: slice) -> Hints:
        """Return the hints for a part of the images."""
        shift = np.array([[1.0, 0, -columns.start], [0, 1, -rows.start], [0, 0, 1]])
        return self._warped(shift, lambda mask: mask[rows, columns])

    def resized(self, old: tuple[int, ...], new: tuple[int, ...]) -> Hints:
        """Return the hints for images that are resized from one height and width to another."""
        return self._warped(scaling(old, new), lambda mask: resize_mask(mask, new))

    def _warped(self, pixel_map: Matrix, warp: Callable[[np.ndarray], np.ndarray]) -> Hints:
        return replace(
            self,
            intrinsics=None if self.intrinsics is None else pixel_map @ self.intrinsics,
            fixed=None if self.fixed is None else warp(self.fixed),
            unseen=None if self.unseen is None else warp(self.unseen),
            veiled=None if self.veiled is None else warp(self.veiled),
            dropped=None if self.dropped is None else warp(self.dropped),
            road=self.road and self.road.warped(pixel_map),
            likely_road=self.likely_road and self.likely_road.warped(pixel_map),
            bodies=tuple(
                body and body._replace(intrinsics=pixel_map @ body.intrinsics) for body in self.bodies
            ),
        )


def split_objects(objects: Instances | None, hints: Hints = Hints()) -> tuple[np.ndarray | None, Hints]:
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
