"""The options of a stream as one value. A job adds its own in `job_options`.

An option is defined by its field here. `Stream`, `predict_files` and the command only name it as an argument.
"""

import os
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Literal

import numpy as np
from PIL import Image, ImageOps

from semraft.config.label_models import ObjectOptions
from semraft.data.files.pictures import read_full_depth
from semraft.inference.estimator.inputs import DRIVE_PIXELS
from semraft.inference.lens.stated_lens import StatedLens, require_range
from semraft.inference.writers.flow_picture import COLOR_PIXELS
from semraft.models.network import FlowNetwork
from semraft.models.running.network import HEAD_OUTPUTS, HeadOutput
from semraft.models.running.settings import Finish, NamedStart, Purpose, Settings, resolve_settings
from semraft.sample import Mask
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.lens import HEIGHT_RANGE_M
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import resize_mask
from semraft.storage.paths import user_path
from semraft.system.notices import option, warn

MAX_FIXED_FRAC = 0.6
"""A mask that covers more of the frame is probably inverted."""


@dataclass(frozen=True, kw_only=True, eq=False)
class StreamOptions:
    """All options that change the flow of a sequence. `Stream` and `FlowArguments` describe them."""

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
    camera: Camera | None = None
    fisheye: bool = False
    average_classes: bool = True
    car_shape: bool = True

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if value is None:  # Callers may pass None for any default.
                object.__setattr__(self, field.name, field.default)
            elif field.type == float | None:  # A job is recognized by its options, so 10 must equal 10.0.
                object.__setattr__(self, field.name, float(value))
        require_positive("frames_per_s", self.frames_per_s)
        require_range("camera_height", self.camera_height, HEIGHT_RANGE_M, "meters")
        self.lens.check()

    @property
    def lens(self) -> StatedLens:
        """The options that describe the lens."""
        return StatedLens(self.camera, self.intrinsics, self.field_of_view, self.fisheye)

    @property
    def head_outputs(self) -> tuple[HeadOutput, ...]:
        """The outputs of heads to compute. The occlusion needs the network's flow, which `fast` avoids."""
        return ("labels",) if self.fast else HEAD_OUTPUTS

    @property
    def may_carry(self) -> bool:
        """Whether a solved pair's scene may be carried through the next pairs."""
        return self.fast

    @property
    def needs_large_flow(self) -> bool:
        """Whether each pixel of a frame needs its own vector."""
        return True

    @property
    def max_matched_pixels(self) -> int:
        """The size at which a drive is matched. A fast overlay needs no more detail than its colors have."""
        return COLOR_PIXELS if self.fast and not self.needs_large_flow else DRIVE_PIXELS

    def mask_for(self, size: tuple[int, ...]) -> Mask | None:
        """Scale the mask to a height and width, or raise a ValueError if it has other proportions."""
        if self.mask is None:
            return None
        height, width = self.mask.shape
        if abs(height * size[1] / (width * size[0]) - 1) > 0.02:
            raise ValueError(
                f"{option('mask')} is {width}x{height} (width x height), but the frames are "
                f"{size[1]}x{size[0]}: draw it on one of the frames"
            )
        return resize_mask(np.ascontiguousarray(self.mask), size)

    def resolve(self, network: FlowNetwork, needs_geometry: str = "", purpose: Purpose = "pair") -> Settings:
        """Return the settings of each pair. `needs_geometry` names another option that implies "rigid"."""
        if network.conditioning == "truth":
            raise ValueError(
                "the network is conditioned on ground-truth labels "
                f"({option('model.conditioning', 'truth')}), which frames do not have: score it with "
                "`semraft evaluate` on a dataset with labels"
            )
        camera_options = [name for name in ("mask", "camera_height") if getattr(self, name) is not None]
        camera_options += self.lens.options
        implying = [option(name) for name in (["objects"] if self.objects else camera_options)]
        cold_start: NamedStart = "zero" if purpose == "comparison" else network.validation_start
        return resolve_settings(
            network,
            self.num_updates,
            self.precision,
            cold_start if self.start == "previous" else self.start,
            self.finish,
            fast=self.fast,
            max_side=self.max_side,
            needs_geometry=implying[0] if implying else needs_geometry,
            car_shape=self.car_shape,
            purpose=purpose,
        )


def read_fixed_mask(mask: object) -> Mask | None:
    """Read the user's mask of the pixels that are fixed to the camera, which are bright and opaque."""
    if mask is None:
        return None
    if not isinstance(mask, str | os.PathLike):
        values = np.asarray(mask)
    elif user_path(mask).is_file():
        values = _read_with_alpha(user_path(mask))
    else:
        raise ValueError(f"{option('mask')} {mask}: no such file")
    if values.ndim not in (2, 3) or not values.size:
        raise ValueError(f"mask: expected an image file or an array (H, W), got the shape {values.shape}")
    if values.ndim == 3:
        has_alpha = values.shape[2] == 4 and values[..., 3].any()
        alpha = values[..., 3] if has_alpha else np.ones(values.shape[:2])
        is_opaque = alpha > alpha.max() / 2
        values = values[..., :3].max(axis=2) * is_opaque
        if not (is_opaque.all() or values.any()):  # The parts are painted black on a transparent layer.
            values = is_opaque
    # Half of the maximum separates 0 from 1 or 255, also with the noise of a JPEG file.
    fixed: Mask = values > values.max() / 2
    remedy = "it should be white on the hood and other fixed parts, and black or transparent on the scene"
    if fixed.mean() > MAX_FIXED_FRAC:
        raise ValueError(
            f"{option('mask')} marks {fixed.mean():.0%} of the frame as fixed to the camera, but the limit "
            f"is {MAX_FIXED_FRAC:.0%}: {remedy}"
        )
    if not fixed.any():
        warn(f"{option('mask')} marks nothing: {remedy}")
    return fixed


def _read_with_alpha(path: Path) -> np.ndarray:
    """Read an image as RGB with the file's bit depth, and as RGBA if it has transparency."""
    colors = read_full_depth(path, upright=True)
    with Image.open(path) as image:
        if not image.has_transparency_data:
            return colors
        alpha = ImageOps.exif_transpose(image).convert("RGBA").getchannel("A")
    return np.dstack([colors, np.asarray(alpha)])


def require_positive(name: str, value: float | None) -> None:
    """Raise a ValueError if an option is given and is not a positive number."""
    if value is not None and not 0 < value < np.inf:
        raise ValueError(f"{option(name)} is {value}: expected a positive number")
