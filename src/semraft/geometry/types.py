"""The options, the hints and the result of the scene estimation."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal

import numpy as np
from jaxtyping import Bool, Float, Float32

from semraft.geometry.body import Body
from semraft.geometry.camera import Camera
from semraft.geometry.deferred import Deferring
from semraft.geometry.lens import FIELD_OF_VIEW_DEG
from semraft.geometry.matrix import Matrix
from semraft.geometry.memory import Memory
from semraft.imaging.levels import Levels
from semraft.imaging.sizes import interpolate, resize_flow, resize_mask, scaling
from semraft.storage.pickles import accepts_old_pickles

Region = Bool[np.ndarray, "_ _"]
"""A boolean mask over the points of a grid."""
Status = Literal["driving", "standing", "unknown", "not rigid", "no texture"]
"""How two views are related.

`driving`: the camera translates through a rigid scene. `standing`: one homography explains the background, as
for a camera that is stationary or only rotates. `unknown`: the same, but the sequence does not confirm a
stop, as behind a wet windshield. `not rigid`: no camera motion explains most of the matches. `no texture`:
there are too few matches. The last two are rejected pairs, which get no geometry.
"""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class SceneOptions:
    """The options of `estimate_scene`. Each switch turns one stage on or off.

    Raises:
        ValueError: A number is out of its range.
    """

    dis: bool = True
    """Propose the flow of OpenCV's DIS, started from the given flow."""
    static_scene: bool = True
    """Propose the flow of the static scene, from a search along the epipolar lines."""
    road: bool = True
    """Search for the road's plane, propose its flow, and keep the static scene above it."""
    object_motion: bool = True
    """Propose an affine motion for each object."""
    near_objects: bool = True
    """Also propose the motion of a rigid body with a curved surface for each large labeled object."""
    unlabeled_objects: bool = True
    """Search for moving objects that have no label."""
    subpixel: bool = True
    """Refine the selected flow variationally."""
    max_pixels: int = 600_000
    """Larger images are matched at this number of pixels. The given flow keeps its full resolution."""
    min_texture: float = 3.0
    """The minimum standard deviation of the gray levels in 9 x 9 pixels for a match to be fitted."""
    min_rigid_frac: float = 0.6
    """The fraction of the matches that must fit one camera motion if no road is found."""
    min_object_pixels: int = 150
    """Smaller objects are treated as background. The size is measured after the reduction to `max_pixels`."""
    field_of_view_deg: float = FIELD_OF_VIEW_DEG
    """The horizontal field of view that is assumed if no intrinsics are given."""
    car_shape: bool = True
    """Give each near labeled car the flow of a car's shape. It needs `object_motion` and `near_objects`."""

    def __post_init__(self) -> None:
        ranges = {
            "max_pixels": (64 * 64, np.inf),
            "min_texture": (0, 128),
            "min_rigid_frac": (0, 1),
            "min_object_pixels": (36, np.inf),
            "field_of_view_deg": (1, 170),
        }
        for name, (low, high) in ranges.items():
            if not low <= getattr(self, name) <= high:
                raise ValueError(f"{name}: expected a number from {low} to {high}, got {getattr(self, name)}")


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class CameraMotion:
    """The motion of a pinhole camera whose axes point right, down and ahead.

    A static point X in the first camera's coordinates is at `rotation @ X + translation` in the second's.
    """

    intrinsics: Matrix
    """The matrix K in pixels, as given or as assumed."""
    rotation: Matrix
    translation: Float[np.ndarray, " 3"]
    """A unit vector, which is near (0, 0, -1) if the camera moves ahead, or zero for a stationary camera."""

    @property
    def focus_of_expansion(self) -> tuple[float, float] | None:
        """The point (x, y) of image 1 that the camera moves toward or away from. None if it is stationary."""
        x, y, z = self.intrinsics @ self.rotation.T @ self.translation
        return (float(x / z), float(y / z)) if abs(z) > 1e-6 else None

    def warped(self, pixel_map: Matrix) -> "CameraMotion":
        """Return the same motion for images that are cropped or resized by an affine map of their pixels."""
        # A drive keeps its camera, and the user may change a result's camera.
        return CameraMotion(pixel_map @ self.intrinsics, np.copy(self.rotation), np.copy(self.translation))


@dataclass(frozen=True, slots=True)
class RoadMotion:
    """The camera's motion over a flat road."""

    camera: CameraMotion
    plane: Float[np.ndarray, " 3"]
    """The vector n for which the road has the inverse depth `n @ inv(K) @ (x, y, 1)`, as in `Scene`."""

    def reversed(self) -> "RoadMotion":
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
    veiled: Region | None = None
    """The pixels of that road that show mainly reflections. Unless labeled, they get the road's flow."""
    is_stationary: bool = False
    """Whether the sequence shows that the camera is stationary, regardless of the traffic's motion."""
    bodies: tuple[Body | None, ...] = ()
    """The predicted motion of each labeled object, starting with object 1."""
    incomplete: frozenset[int] = frozenset()
    """The labeled objects whose masks may be incomplete, because they were detected or propagated."""
    dropped: Region | None = None
    """The pixels of labels that are not passed as objects. They leave holes in the boxes that they cover."""
    classes: tuple[str, ...] = ()
    """The name of each labeled object's class, starting with object 1. It is empty if they have none."""
    memory: Memory | None = None
    """The link to the preceding and the next pair of a sequence."""
    regions: frozenset[int] = frozenset()
    """The labeled objects that are connected regions of a class, and so may hold several instances."""
    possible_cars: frozenset[int] = frozenset()
    """The labeled objects that a duplicate detection or an earlier frame has called a car."""
    is_trial: bool = False
    """Whether a better flow is computed if the pair is rejected. An uncertain stop is then rejected."""
    levels: Levels | None = None
    """The contrast, noise and compression of the images. By default they are measured."""
    unseen: Region | None = None
    """The pixels of rectified images that lie outside the frames. They are not matched, but get a flow."""

    def cropped(self, rows: slice, columns: slice) -> "Hints":
        """Return the hints for a part of the images."""
        shift = np.array([[1.0, 0, -columns.start], [0, 1, -rows.start], [0, 0, 1]])
        return self._warped(shift, lambda mask: mask[rows, columns])

    def resized(self, old: tuple[int, ...], new: tuple[int, ...]) -> "Hints":
        """Return the hints for images that are resized from one height and width to another."""
        return self._warped(scaling(old, new), lambda mask: resize_mask(mask, new))

    def _warped(self, pixel_map: Matrix, warp: Callable[[np.ndarray], np.ndarray]) -> "Hints":
        return replace(
            self,
            intrinsics=None if self.intrinsics is None else pixel_map @ self.intrinsics,
            fixed=None if self.fixed is None else warp(self.fixed),
            unseen=None if self.unseen is None else warp(self.unseen),
            veiled=None if self.veiled is None else warp(self.veiled),
            dropped=None if self.dropped is None else warp(self.dropped),
            road=self.road and replace(self.road, camera=self.road.camera.warped(pixel_map)),
            bodies=tuple(
                body and body._replace(intrinsics=pixel_map @ body.intrinsics) for body in self.bodies
            ),
        )


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Scene(Deferring):
    """The refined flow of an image pair and its scene geometry. All arrays are on the grid of image 1."""

    flow: Float32[np.ndarray, "_ _ 2"]
    """The flow in pixels. It is finite for every status."""
    confidence: Float32[np.ndarray, "_ _"]
    """A score from 0 to 1. Pixels with a low score are likeliest to be wrong by more than 3 px and 5 %."""
    moving: Region
    """The pixels that move independently of the static scene. It is empty for a rejected pair."""
    status: Status
    reason: str
    """A sentence fragment that explains the status."""
    has_road: bool
    camera: CameraMotion | None
    """The camera's motion, or None for a rejected pair."""
    inverse_depth: Float32[np.ndarray, "_ _"] | None
    """The distance that the camera moved, divided by the depth. It is None unless the status is `driving`.

    It is 0 at infinity and on pixels that are fixed to the camera, and unreliable at the focus of expansion.
    A moving object has the depth of the road below it. In a drive, it is also 0 where it was not measured,
    and a labeled object has the distance of its track.
    """
    static_flow: Float32[np.ndarray, "_ _ 2"]
    """The flow that each pixel would have if it were static. It equals `flow` for a rejected pair."""
    lens: Camera | None = None
    """The stated or measured lens if it has a distortion, and otherwise None.

    Its `to_rays` and `to_pixels` then replace `camera.intrinsics`, which holds only near the center.
    """

    @property
    def is_rejected(self) -> bool:
        """Whether the pair shows no rigid scene, so that its flow has no geometry."""
        return self.camera is None

    def resized(self, size: tuple[int, ...], fixed: Region | None = None, on_demand: bool = False) -> "Scene":
        """Resize the scene to another height and width, and set the flow of the pixels `fixed` to zero.

        Few callers read the confidence, the depth and the static flow. With `on_demand`, these are resized
        when they are first read, so the result keeps this scene alive, which must not change.
        """

        def convert(values: np.ndarray, on_fixed: float = 0) -> np.ndarray:
            resized = resize_flow(values, size) if values.ndim == 3 else interpolate(values, size)
            if fixed is None:
                return resized
            filled = resized.copy() if resized is values else resized
            # A flow is seen as one number, because a mask on two axes is slow.
            (filled.view(np.uint64)[..., 0] if values.ndim == 3 else filled)[fixed] = on_fixed
            return filled

        def convert_depth() -> np.ndarray | None:
            if self.inverse_depth is None:
                return None
            depth = convert(self.inverse_depth)
            if size[1] <= self.moving.shape[1]:
                return depth
            # Mixing in the zeros would surround each gap with depths that are too far.
            share = interpolate((self.inverse_depth > 0).astype(np.float32), size)
            return np.asarray(np.divide(depth, share, out=np.zeros_like(depth), where=share > 0.5))

        scene = replace(
            self,
            inverse_depth=None,  # Reading it may start a computation.
            flow=convert(self.flow),
            moving=convert(self.moving * np.uint8(255)) > 127,
            camera=self.camera and self.camera.warped(scaling(self.moving.shape, size)),
            lens=self.lens and self.lens.warped(scaling(self.moving.shape, size), size),
        )
        scene._defer(
            confidence=lambda: convert(self.confidence, on_fixed=1),
            inverse_depth=convert_depth,
            static_flow=lambda: convert(self.static_flow),
        )
        return scene if on_demand else replace(scene)
