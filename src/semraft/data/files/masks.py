"""Read and write binary masks, and decide on which pixels of a photograph a mask was drawn."""

from pathlib import Path
from typing import Literal

import numpy as np
from jaxtyping import Bool

from semraft.data.files import png
from semraft.data.files.orientation import UPRIGHT, upright_size
from semraft.data.files.pictures import holds_ids, is_grayscale, read_colors, read_grid, read_ids, write_ids
from semraft.data.labels.label_sizes import is_rescaled
from semraft.sample import FramePart
from semraft.storage.records import read_bytes
from semraft.system.notices import warn

MaskGrid = Literal["upright", "stored", "unknown"]
"""The pixels of a photograph on which its mask was drawn."""


def read_mask(path: Path | str, part: FramePart | None = None) -> Bool[np.ndarray, "H W"]:
    """Read a PNG file as a mask that is True where a pixel is not zero, or not black.

    A palette with black or transparency stands for its colors, because Pillow and optimizers choose its order
    freely. Any other palette stands for its indices.
    """
    path = Path(path)
    if not holds_ids(path):
        return np.asarray(read_colors(path, part).any(axis=-1))
    if is_grayscale(path) or png.has_blank_palette(chunks := png.split_png(path, read_bytes(path))):
        return np.asarray(read_ids(path, part) != 0)
    indices = read_ids(path)
    mask: Bool[np.ndarray, "H W"] = _find_set_entries(path, chunks, indices)[indices]
    return mask if part is None else part.of(path, mask)


def _find_set_entries(path: Path, chunks: png.Chunks, indices: np.ndarray) -> Bool[np.ndarray, " K"]:
    """Decide which entries of a mask's palette are set, and report the reading if another one is possible."""
    entries = png.palette_entries(chunks)
    is_colored = entries[:, :3].any(axis=1)
    is_opaque = entries[:, 3:].all(axis=1)
    is_stencil = not is_colored.any() and not is_opaque.all()  # It is black on a transparent background.
    is_visible = np.asarray(is_opaque & (is_colored | is_stencil))
    if indices.min() > 0 or not is_visible[indices].all():
        return is_visible

    # The index 0 occurs, but no pixel is black or transparent, so the indices and the colors disagree.
    has_background = not is_visible[: png.palette_length(chunks)].all()
    colors = np.unique(entries[is_visible, :3], axis=0)
    remedy = "to change that, save it as a grayscale image with 0 where it is not set"
    if len(colors) == 1:
        if not has_background and colors.min() < 255:
            warn(f"{path} has only one color, which is not black, so the whole mask is set: {remedy}")
        return is_visible
    if has_background:  # The unused black may only fill the palette up.
        warn(f"{path} has no black pixel, so the palette's first color counts as not set: {remedy}")
    return np.arange(len(entries)) > 0


def write_mask(path: Path | str, mask: Bool[np.ndarray, "H W"]) -> None:
    """Write a mask as a grayscale PNG file, with 255 for True."""
    write_ids(path, mask.astype(np.uint8) * np.uint8(255))


def grid_of_mask(mask: Path, image: Path) -> MaskGrid:
    """Decide whether a mask was drawn on the upright photograph or on its stored pixels.

    A mask on the stored pixels has the stored size and not the upright one, or it has the same orientation.
    The size decides nothing if the photograph is square, mirrored, or turned by 180 degrees.
    """
    size, orientation = read_grid(image)
    if orientation == UPRIGHT:
        return "upright"
    mask_size, mask_orientation = read_grid(mask)
    if mask_size != size and not is_rescaled(mask_size, size):
        return "upright"
    return (
        "stored" if size != upright_size(size, orientation) or mask_orientation == orientation else "unknown"
    )
