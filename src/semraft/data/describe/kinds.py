"""Kinds of files by their content: frames, flow and its encoding, labels, instances, masks.

Not for which file belongs to which (`names`, `pairing`).
"""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np

from semraft.data.files import png
from semraft.data.files.formats import Encoding, read_flow
from semraft.data.files.pictures import read_ids, read_image, stored_pixels, whole
from semraft.data.frames import IMAGES
from semraft.data.taxonomy import packed_colors
from semraft.sample import DamagedFile
from semraft.storage.records import read_bytes

FLOW_SUFFIXES = (".flo", ".flo5", ".pfm", ".npy", ".npz")
PICTURES_OF = re.compile(r"flow|viz|vis$|depth|disp|overlay|sheet|error|(?<=[a-z_-])colou?r", re.IGNORECASE)
"""Words in the path of a picture that shows a measurement and is no frame; those in a folder `color` are."""
MIN_FLAT_FRAC = 0.8
"""Label files are flat: at least this share of their pixels equals the pixel to the right."""
MAX_CLASSES, MAX_INSTANCES = 64, 1024
"""More values than these are no classes, no instances."""


class Kind(NamedTuple):
    """Kind of some files, and the evidence."""

    name: Literal["frames", "flow", "labels", "colour labels", "instances", "mask", "other"]
    why: str
    encoding: Encoding | None = None


def kind_of(paths: Sequence[Path]) -> Kind:
    """The kind of files of one series, by a few of them; those that can't be read are passed over."""
    suffix = paths[0].suffix.lower()
    try:
        if suffix in FLOW_SUFFIXES:
            read_flow(paths[0])
            return Kind("flow", f"{suffix} files of two components")
        if suffix == ".png":
            return _kind_of_png(paths)
        return _frames(paths, "colours") if suffix in IMAGES else Kind("other", "no picture and no flow")
    except (DamagedFile, OSError) as error:
        return kind_of(paths[1:]) if len(paths) > 1 else Kind("other", f"can't be read: {error}")


def _kind_of_png(paths: Sequence[Path]) -> Kind:
    chunks = png.split_png(paths[0], read_bytes(paths[0]))
    header = png.header_of(chunks)
    if header.depth == 16 and header.color_type == png.RGB:
        flags = {*np.unique(stored_pixels(paths[0], chunks, whole)[..., 2]).tolist()}
        encodings: dict[int, Encoding] = {1: "kitti", 65535: "virtual-kitti"}
        for valid, encoding in encodings.items():
            if flags <= {0, valid}:
                return Kind("flow", f"16-bit png whose third channel is 0 or {valid}", encoding)
        return Kind("other", "16-bit colours whose third channel is no validity of flow")
    is_grey = header.color_type in (png.GREY, png.PALETTE)
    if header.depth == 16 and not is_grey:
        return Kind("other", f"{header.kind}: neither flow nor a picture")
    arrays = [read_ids(path) if is_grey else packed_colors(path) for path in paths]
    values = {*np.unique(np.concatenate([np.unique(array) for array in arrays])).tolist()}
    is_flat = np.mean([np.mean(array[:, 1:] == array[:, :-1]) for array in arrays]) >= MIN_FLAT_FRAC
    is_instances, is_few = _named(paths, "inst"), len(values) <= MAX_CLASSES
    if not is_grey:
        if not (is_flat and is_few):
            return _frames(paths, "many colours")
        why = f"{len(values)} flat colours"
        return Kind("instances", f"{why}, inst in the name") if is_instances else Kind("colour labels", why)
    if not is_flat and header.depth == 16:
        return Kind("other", "16-bit numbers that change from pixel to pixel, as depth does")
    if not is_flat:
        return _frames(paths, "grey values that change from pixel to pixel")
    why = f"{len(values)} flat values of {header.depth} bits"
    if header.depth == 16 or is_instances:
        return Kind("instances" if len(values) <= MAX_INSTANCES else "other", why)
    if values <= {0, 255} or values <= {0, 1}:
        return Kind("mask", why)
    return Kind("labels" if is_few else "other", why)


def _frames(paths: Sequence[Path], why: str) -> Kind:
    height, width = read_image(paths[0]).shape[:2]
    if _named(paths, PICTURES_OF):
        return Kind("other", "a picture of something measured, by its name")
    return Kind("frames", f"{why}, {width}x{height}")


def _named(paths: Sequence[Path], pattern: str | re.Pattern[str]) -> bool:
    """True where the name of the file or of its folder has the pattern."""
    return re.search(pattern, f"{paths[0].parent.name}/{paths[0].stem}") is not None


# Names of release 0.1.0.
MOST_CLASSES = MAX_CLASSES
MOST_INSTANCES = MAX_INSTANCES
