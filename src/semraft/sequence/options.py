"""The options of a stream and of a job, each as one value."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import numpy as np

from semraft.data.files.pictures import read_full_depth
from semraft.data.frames import WHOLE, Cut
from semraft.geometry.lens import CAMERA_HEIGHT_M
from semraft.inference.settings import Finish, NamedStart, Settings, resolve_settings
from semraft.models.network import FlowNetwork
from semraft.notices import option, warn
from semraft.objects import ObjectOptions
from semraft.sample import Mask

PathName = str | os.PathLike[str]
MAX_FIXED_FRAC = 0.6
"""A mask that covers more of the frame is probably inverted."""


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
    intrinsics: np.ndarray | None = None
    objects: str = ""
    object_options: ObjectOptions = ObjectOptions()
    frames_per_s: float | None = None
    camera_height: float | None = None

    def __post_init__(self) -> None:
        _require_positive("frames_per_s", self.frames_per_s)
        _require_positive("camera_height", self.camera_height)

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
        given = {"objects": self.objects or None, "mask": self.mask, "intrinsics": self.intrinsics}
        implying = [option(name) for name, value in given.items() if value is not None]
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


@dataclass(frozen=True, kw_only=True, eq=False)
class JobOptions(StreamOptions):
    """The options of `predict_files`."""

    out: Path | None = None
    formats: tuple[str, ...] = ()
    overlay: Path | None = None
    overlay_scale: float | None = None
    cut: Cut = WHOLE
    track: int | None = None
    workers: int | None = None
    restart: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        _require_positive("overlay_scale", self.overlay_scale)
        _require_positive("workers", self.workers)
        if self.out is None and self.overlay is None:
            raise ValueError(
                f"pass {option('out')} DIR to write files, or {option('overlay')} FILE.mp4 to write a video"
            )
        if self.overlay_scale and self.overlay is None:
            raise ValueError(f"{option('overlay_scale')} has no effect without {option('overlay')}")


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


def _require_positive(name: str, value: float | None) -> None:
    if value is not None and not 0 < value < np.inf:
        raise ValueError(f"{option(name)} is {value}: expected a positive number")
