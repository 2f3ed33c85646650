"""The ids and colors that a set of label images holds, counted in one pass over the files."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np
from jaxtyping import Int64, Integer

from semraft.data.files import png
from semraft.data.files.channels import read_samples
from semraft.data.files.pictures import holds_ids, is_grayscale, read_ids
from semraft.data.labels.label_tables import IdCounts
from semraft.data.labels.predicted_labels import stated_classes
from semraft.ops.classes import Color
from semraft.sample import ClassList, DamagedFile
from semraft.storage.records import read_bytes

type ColorCounts = dict[Color, Int64[np.ndarray, " 3"]]
"""The pixel counts of each color in the whole image, in the upper third and in the lower third."""


class LabelCounts(NamedTuple):
    """The content of some label images."""

    ids: IdCounts
    """The counts of the grayscale and palette images whose ids do not exceed 255."""
    colors: ColorCounts
    """The counts of all images. A grayscale value counts as a gray color."""
    palette: dict[int, Color] | None
    """The color of each palette index that is used, or None if the files disagree on a color."""
    holds_ids: bool
    """Whether all files are grayscale or palette images."""
    stated: ClassList
    """The classes that all files state, if semraft wrote them."""
    unreadable: list[str]
    """The error of each file that was skipped."""


def count_labels(paths: Iterable[Path]) -> LabelCounts:
    """Count the pixels of each id and each color in PNG files."""
    ids = np.zeros((3, 256), np.int64)
    colors: ColorCounts = defaultdict(lambda: np.zeros(3, np.int64))
    entries: set[tuple[int, Color]] = set()
    lists: set[ClassList] = set()
    unreadable = []
    all_ids = True
    for path in paths:
        try:
            is_ids = holds_ids(path)
            values, counts = _count_values(read_ids(path)[..., None] if is_ids else read_samples(path))
            has_palette = is_ids and not is_grayscale(path)
            palette = dict(png.split_png(path, read_bytes(path))).get(b"PLTE", b"") if has_palette else b""
        except (DamagedFile, OSError) as error:
            unreadable.append(str(error))
            continue
        all_ids &= is_ids
        lists.add(stated_classes(path) if palette else ())
        if is_ids and values.max() <= 255:
            ids[:, values[:, 0]] += counts.T
        for (red, green, blue), pixels in zip(values.tolist(), counts, strict=True):
            if palette:
                index = red
                red, green, blue = palette[3 * index : 3 * index + 3].ljust(3, b"\0")
                entries.add((index, (red, green, blue)))
            colors[red, green, blue] += pixels
    shared = dict(sorted(entries))
    return LabelCounts(
        ids=IdCounts(*ids),
        colors=dict(sorted(colors.items())),
        palette=shared if len(shared) == len(entries) else None,
        holds_ids=all_ids,
        stated=lists.pop() if len(lists) == 1 else (),
        unreadable=unreadable,
    )


def count_arrays(images: Sequence[Integer[np.ndarray, "_ _ _"]]) -> LabelCounts:
    """Count the ids (one channel) or the colors (three channels) of label images with 8 bits."""
    ids = np.zeros((3, 256), np.int64)
    colors: ColorCounts = defaultdict(lambda: np.zeros(3, np.int64))
    for samples in images:
        values, counts = _count_values(samples)
        if samples.shape[2] == 1:
            ids[:, values[:, 0]] += counts.T
        for (red, green, blue), pixels in zip(values.tolist(), counts, strict=True):
            colors[red, green, blue] += pixels
    all_ids = all(samples.shape[2] == 1 for samples in images)
    return LabelCounts(IdCounts(*ids), dict(sorted(colors.items())), {}, all_ids, (), [])


def _count_values(
    samples: Integer[np.ndarray, "H W C"],
) -> tuple[Int64[np.ndarray, "N 3"], Int64[np.ndarray, "N 3"]]:
    """Return the distinct RGB values, and their counts in the whole image and its upper and lower third."""
    height, width = samples.shape[:2]
    # Labels consist of long runs, so it is much faster to sort the runs than the pixels.
    starts_run = np.zeros((height, width), bool)
    starts_run[:, 0] = True
    for channel in np.moveaxis(samples[..., :3], 2, 0):
        starts_run[:, 1:] |= channel[:, 1:] != channel[:, :-1]
    starts = np.flatnonzero(starts_run)
    rows, columns = np.divmod(starts, width)
    lengths = np.diff(starts, append=height * width)
    rgb = np.broadcast_to(samples[rows, columns, :3], (len(starts), 3)).astype(np.int64)
    _, first, places = np.unique(rgb @ [1 << 32, 1 << 16, 1], return_index=True, return_inverse=True)
    third = max(1, height // 3)
    parts = lengths, lengths * (rows < third), lengths * (rows >= height - third)
    return rgb[first], np.stack([np.bincount(places, part) for part in parts], axis=1).astype(np.int64)
