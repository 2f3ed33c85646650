"""The checks of the arguments that the functions for one pair share."""

import numpy as np
import torch
from numpy.typing import ArrayLike

from semraft.data.cameras.frames import FrameShape
from semraft.data.objects.conversion import AnyObjects
from semraft.inference.conversions import AnyImage, to_flow_arrays, to_image_pairs
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.lens.stated_lens import StatedLens
from semraft.models.inputs import MIN_SIZE_PX
from semraft.sample import Image, Mask
from semraft.sample.geometry.types import Scene
from semraft.system.notices import warn

ASPECT_TOLERANCE = 0.05
"""The relative difference of aspect ratios that rounding the sides of a reduced image can explain."""


def to_one_pair(image1: AnyImage, image2: AnyImage, max_side: int | None = None) -> tuple[Image, Image]:
    """Convert and check two images that are not a batch."""
    pairs = to_image_pairs(image1, image2, max_side)
    if len(pairs) > 1:
        raise ValueError(f"image1: expected one image, got a batch of {len(pairs)}: pass one pair at a time")
    require_pair(*pairs[0])
    return pairs[0]


def require_pair(image1: np.ndarray, image2: np.ndarray) -> None:
    """Check that two images have the same size and are large enough."""
    size1, size2 = (f"{image.shape[1]}x{image.shape[0]}" for image in (image1, image2))
    if size1 != size2:
        raise ValueError(f"image1 is {size1} (width x height), but image2 is {size2}: they must be equal")
    if min(image1.shape[:2]) < MIN_SIZE_PX:
        raise ValueError(
            f"the images are {size1}, but each side needs at least {MIN_SIZE_PX} px: enlarge them"
        )


def to_initial_flow(start: np.ndarray | torch.Tensor, size: tuple[int, ...]) -> np.ndarray:
    """Convert a flow to an array, and check that it has the aspect ratio of images of this size."""
    (flow,) = to_flow_arrays("start", start, 1)
    rows, columns = flow.shape[:2]
    height, width = size[:2]
    # Each side of a small grid may be rounded by a whole cell.
    allowed = max(height + width, ASPECT_TOLERANCE * rows * width)
    if not flow.size or abs(rows * width - columns * height) > allowed:
        raise ValueError(
            f"start is {columns}x{rows} (width x height), but the images are {width}x{height}: pass a flow "
            "with their aspect ratio, with vectors in their pixels"
        )
    return flow


def to_fixed_mask(fixed: ArrayLike | None, size: tuple[int, ...]) -> Mask | None:
    """Convert a mask to booleans, and check that it has the size of the images."""
    mask = None if fixed is None else np.ascontiguousarray(np.asarray(fixed) != 0)
    if mask is not None and mask.shape != size[:2]:
        raise ValueError(
            f"fixed: expected a mask of the images' height and width {size[:2]}, got {mask.shape}"
        )
    return mask


def to_pinhole(lens: StatedLens, image: Image, may_be_cropped: bool = False) -> Pinhole | None:
    """Return the pinhole of a stated lens, or None if no lens is stated."""
    return Pinhole(lens.for_frames(FrameShape.of(image), may_be_cropped)) if lens.options else None


def names_model(objects: AnyObjects) -> bool:
    """Return whether a model is to find the objects."""
    return isinstance(objects, str) and objects in ("detect", "decoder")


def warn_if_rejected(scene: Scene | None) -> None:
    """Warn if the images did not allow the refinement that was asked for."""
    if scene is not None and scene.is_rejected:
        warn(f"the images show no rigid scene ({scene.reason}), so their flow is not refined by the geometry")
