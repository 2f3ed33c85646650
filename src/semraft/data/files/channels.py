"""Ids that are stored in the color channels of a PNG file, as CARLA, SYNTHIA and BDD100K store them."""

import re
from pathlib import Path

import cv2
import numpy as np
from jaxtyping import Int32, Integer

from semraft.data.files import png
from semraft.data.files.pictures import chosen, decode, stored_pixels
from semraft.sample import DamagedFile, FramePart
from semraft.storage.records import read_bytes

CHANNELS = ("red", "green", "blue", "alpha")
"""The channels of a PNG file, in the order in which they are stored."""
MIN_OVERLAY_LEVEL = 64
"""The colors of an overlay reach this level, unlike the class ids that accompany ids in alpha."""
type Channels = tuple[str, ...]
"""Names from `CHANNELS`. The first channel holds the most significant part of an id."""


def parse_channels(text: str) -> Channels:
    """Parse channel names such as `red`, `green blue`, `G+B` or `gb`."""
    by_initial = {name[0]: name for name in CHANNELS}
    names: list[str] = []
    for word in re.findall(r"\w+", text.lower()):
        names += [word] if word in CHANNELS else [by_initial.get(letter, "") for letter in word]
    if not names or "" in names or len(set(names)) < len(names):
        raise ValueError(f"expected channels out of {', '.join(CHANNELS)}, such as `green blue`")
    return tuple(names)


def read_samples(path: Path, part: FramePart | None = None) -> Integer[np.ndarray, "H W C"]:
    """Read all channels of a PNG file with their stored bit depth. A palette is expanded to RGB or RGBA."""
    data, choose = read_bytes(path), chosen(path, part)
    chunks = png.split_png(path, data)
    header = png.header_of(chunks)
    if header.color_type == png.PALETTE:
        return np.asarray(png.palette_entries(chunks)[stored_pixels(path, chunks, choose)[..., 0]])
    if header.color_type in (png.GREY, png.RGB) or png.is_plain(header):
        return stored_pixels(path, chunks, choose)
    bgra = decode(path, data, cv2.IMREAD_UNCHANGED)
    return choose(bgra.shape[:2]).of(bgra)[..., [2, 1, 0, 3]]


def join_channels(
    path: Path, samples: Integer[np.ndarray, "H W C"], channels: Channels
) -> Int32[np.ndarray, "H W"]:
    """Compute the ids that some channels hold together, such as `256 * G + B` for 8-bit green and blue.

    Raises:
        DamagedFile: If the file lacks one of the channels, or an id needs more than 31 bits.
    """
    ids = np.zeros(samples.shape[:2], np.uint64)
    for name in channels:
        if CHANNELS.index(name) >= samples.shape[2]:
            raise DamagedFile(path, f"has no {name} channel")
        ids = ids << np.uint64(8 * samples.itemsize) | samples[..., CHANNELS.index(name)]
    if ids.max() > np.iinfo(np.int32).max:
        raise DamagedFile(path, f"the ids in {' '.join(channels)} need more than 31 bits: use fewer channels")
    return ids.astype(np.int32)


def alpha_holds_ids(samples: Integer[np.ndarray, "H W C"]) -> bool:
    """Return whether an alpha channel does more than hide pixels or let bright colors show through."""
    if samples.shape[2] < 4:
        return False
    alpha = samples[..., 3]
    partial = samples[(alpha != 0) & (alpha != np.iinfo(samples.dtype).max)]
    return bool(len(partial) and (np.ptp(partial[:, 3]) or partial[:, :3].max() < MIN_OVERLAY_LEVEL))
