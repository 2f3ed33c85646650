"""The options and the result of the scene estimation."""

from dataclasses import dataclass, replace
from typing import Literal

import numpy as np
from jaxtyping import Bool, Float, Float32

from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.deferred import Deferring
from semraft.sample.geometry.lens import FIELD_OF_VIEW_DEG
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import interpolate, resize_flow, resize_mask, scaling
from semraft.storage.pickles import accepts_old_pickles

type Region = Bool[np.ndarray, "_ _"]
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

    def warped(self, pixel_map: Matrix) -> CameraMotion:
        """Return the same motion for images that are cropped or resized by an affine map of their pixels."""
        # A drive keeps its camera, and the user may change a result's camera.
        return CameraMotion(pixel_map @ self.intrinsics, np.copy(self.rotation), np.copy(self.translation))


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

    def resized(self, size: tuple[int, ...], fixed: Region | None = None, on_demand: bool = False) -> Scene:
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
            (filled.view(np.uint64)[..., 0] if values.ndim == 3 else filled)[
                resize_mask(fixed, filled.shape)
            ] = on_fixed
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
