"""The options of a stream as one value. A job adds its own in `job_options`.

An option is defined by its field here. `Stream`, `predict_files` and the command only name it as an argument.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any, Literal, TypeVar

import numpy as np

from semraft.data.files.pictures import read_full_depth
from semraft.geometry.lens import CAMERA_HEIGHT_M, FIELD_OF_VIEW_DEG, centered_intrinsics
from semraft.geometry.sizes import Matrix
from semraft.inference.settings import Finish, NamedStart, Settings, resolve_settings
from semraft.models.network import FlowNetwork
from semraft.notices import option, warn
from semraft.objects import ObjectOptions
from semraft.sample import Mask

Options = TypeVar("Options", bound="StreamOptions")
PathName = str | os.PathLike[str]
Intrinsics = np.ndarray | Sequence[float] | Sequence[Sequence[float]]
MAX_FIXED_FRAC = 0.6
"""A mask that covers more of the frame is probably inverted."""
RANGES = {"field_of_view": (5, 170, "degrees"), "camera_height": (0.02, 20, "meters")}
"""A value outside its range has another unit."""
MAX_OFF_CENTER_FRAC = 0.2
"""A principal point that is farther from the center, in widths, is probably meant for another size."""


@dataclass(frozen=True, kw_only=True, eq=False)
class StreamOptions:
    """All options that change the flow of a sequence. `Stream` and `predict_files` describe them."""

    num_updates: int | None = None
    precision: str = "as-validated"
    start: NamedStart | Literal["previous"] = "as-validated"
    finish: Finish = "as-validated"
    fast: bool = False
    max_side: int | None = None
    independent: bool = False
    mask: np.ndarray | None = None
    """The result of `read_fixed_mask`."""
    intrinsics: Matrix | None = None
    objects: str = ""
    object_options: ObjectOptions = ObjectOptions()
    frames_per_s: float | None = None
    field_of_view: float | None = None
    camera_height: float | None = None

    @classmethod
    def from_arguments(cls: type[Options], arguments: Mapping[str, Any], **replaced: Any) -> Options:
        """Convert those arguments of a function that are named like options. None selects the default."""
        given = {one.name: {**arguments, **replaced}.get(one.name) for one in fields(cls)}
        stated = {name: value for name, value in given.items() if value is not None}
        for name in stated.keys() & _CONVERSIONS:
            stated[name] = _CONVERSIONS[name](stated[name])
        return cls(**stated)

    def __post_init__(self) -> None:
        require_positive("frames_per_s", self.frames_per_s)
        for name, (low, high, unit) in RANGES.items():
            if (value := getattr(self, name)) is not None and not low <= value <= high:
                raise ValueError(f"{option(name)} is {value}: expected {low} to {high} {unit}")
        if self.intrinsics is not None and self.field_of_view is not None:
            raise ValueError(
                f"{option('intrinsics')} and {option('field_of_view')} both describe the lens: omit one"
            )

    def intrinsics_for(self, size: tuple[int, ...]) -> Matrix | None:
        """Return the camera matrix that the user has stated for frames of this height and width."""
        if self.intrinsics is None:
            return None if self.field_of_view is None else centered_intrinsics(size, self.field_of_view)
        x, y = self.intrinsics[:2, 2]
        if abs(x / size[1] - 0.5) > MAX_OFF_CENTER_FRAC or not 0 < y < size[0]:
            warn(
                f"{option('intrinsics')} has its principal point at ({x:g}, {y:g}), far from the center of "
                f"frames of {size[1]}x{size[0]} pixels (width x height): scale the values to this size"
            )
        return self.intrinsics

    @property
    def assumed(self) -> str:
        """The values of the camera that the user has not stated, with the options that state them."""
        values = []
        if self.intrinsics is None and self.field_of_view is None:
            options = f"{option('field_of_view')} or {option('intrinsics')}"
            values.append(f"a horizontal field of view of {FIELD_OF_VIEW_DEG:g} degrees ({options})")
        if self.camera_height is None:
            values.append(f"a camera {CAMERA_HEIGHT_M:g} m above the road ({option('camera_height')})")
        return " and ".join(values)

    @property
    def height_m(self) -> float:
        """The camera's height above the road, as stated or as assumed."""
        return self.camera_height or CAMERA_HEIGHT_M

    def resolve(self, network: FlowNetwork, needs_geometry: str = "") -> Settings:
        """Return the settings of each pair. `needs_geometry` names another option that implies "rigid"."""
        if network.conditioning == "truth":
            raise ValueError(
                "the network is conditioned on ground-truth labels "
                f"({option('model.conditioning', 'truth')}), which frames do not have: score it with "
                "`semraft evaluate` on a dataset with labels"
            )
        given = [name for name in ("mask", "intrinsics", *RANGES) if getattr(self, name) is not None]
        implying = [option(name) for name in (["objects"] if self.objects else given)]
        return resolve_settings(
            network,
            self.num_updates,
            self.precision,
            "as-validated" if self.start == "previous" else self.start,
            self.finish,
            fast=self.fast,
            max_side=self.max_side,
            needs_geometry=implying[0] if implying else needs_geometry,
        )


def read_fixed_mask(mask: PathName | np.ndarray | None) -> Mask | None:
    """Read the user's mask of the pixels that are fixed to the camera, which are its bright ones."""
    if mask is None:
        return None
    if not isinstance(mask, np.ndarray) and not Path(mask).is_file():
        raise ValueError(f"{option('mask')} {mask}: no such file")
    values = mask if isinstance(mask, np.ndarray) else read_full_depth(Path(mask))
    if values.ndim not in (2, 3) or not values.size:
        raise ValueError(f"mask: expected an image file or an array (H, W), got the shape {values.shape}")
    values = values[..., :3].max(axis=2) if values.ndim == 3 else values
    # Half of the maximum separates 0 from 1 or 255, also with the noise of a JPEG file.
    fixed: Mask = values > values.max() / 2
    if not 0 < fixed.mean() <= MAX_FIXED_FRAC:
        warn(
            f"{option('mask')} marks {fixed.mean():.0%} of the frame as fixed to the camera: it should be "
            "white on the hood and other fixed parts, and black on the scene"
        )
    return fixed


def _to_matrix(intrinsics: Intrinsics) -> Matrix:
    """Convert a camera matrix, or the four numbers fx, fy, cx and cy."""
    values = np.array(intrinsics, np.float64)
    if values.shape == (4,):
        fx, fy, cx, cy = values
        values = np.array([[fx, 0, cx], [0, fy, cy], [0, 0, 1]])
    if values.shape != (3, 3) or not np.isfinite(values).all() or min(values[0, 0], values[1, 1]) < 2:
        raise ValueError(
            f"{option('intrinsics')}: expected fx, fy, cx and cy in pixels, or their matrix K, "
            f"got {np.asarray(intrinsics).tolist()}"
        )
    return values


_CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "out": Path,
    "overlay": Path,
    "formats": tuple,
    "objects": os.fspath,
    "mask": read_fixed_mask,
    "intrinsics": _to_matrix,
    **dict.fromkeys(("frames_per_s", "overlay_scale", *RANGES), float),
}


def require_positive(name: str, value: float | None) -> None:
    """Raise a ValueError if an option is given and is not a positive number."""
    if value is not None and not 0 < value < np.inf:
        raise ValueError(f"{option(name)} is {value}: expected a positive number")
