"""Reading of mask images, and their reduction to one exact value per region."""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

import cv2
import numpy as np

from semraft.data.files import png
from semraft.data.files.channels import alpha_holds_ids, read_samples
from semraft.data.files.pictures import JPEG_SIGNATURE, holds_ids, read_full_depth, read_ids
from semraft.data.objects.checks import check_edges, report_blended_labels
from semraft.data.objects.ids import number_values, split_into_parts
from semraft.data.objects.masks.class_scores import as_stack, without_batch_axes
from semraft.data.objects.masks.nesting import fills_box, has_void, holds_8_bit_scores
from semraft.data.objects.masks.score_maps import Meaning, cut_score_map, interpret_floats
from semraft.storage.npz import read_npy
from semraft.storage.records import read_bytes

COLOR = 1 << 24
"""The offset that marks a packed RGB color. Gray pixels keep their level, also in color images."""
VOC_VOID = COLOR | 0xE0E0C0
LEVEL_TOLERANCE = 40
"""In a soft or compressed image, colors that differ by less than this in each channel are the same."""
MAX_LEVELS = 128
MIN_FLAT_FRAC = 0.5
"""In a soft mask, at least this fraction of the pixels has almost exactly the color of a region."""
MIN_BLENDED_FRAC = 0.15
"""Edges are soft if this fraction of their pixels has a value that fills no area anywhere."""
Blending = Literal["none", "levels", "any"]
"""What may have been blended: nothing, the gray levels or colors of a mask, or also small object numbers."""
_SQUARE = np.ones((3, 3), np.uint8)


class NotAMask(ValueError):
    """An image that has no flat regions."""


def read_pixels(path: Path, known: Meaning = "unknown", is_mask: bool = False) -> np.ndarray:
    """Read a mask file as an array (H, W) or (H, W, C). Scores are reduced to a mask or to classes.

    With `is_mask`, the file is known to be a binary mask, so the indices of its palette are no ids.
    """
    if path.suffix.lower() == ".npy":
        array = _read_array(path)
        stack = as_stack(array)
        return cut_score_map(array, known).pixels if stack is None else np.asarray(stack.argmax(axis=0))
    if png.read_header(path) is None:
        colors = read_full_depth(path)
        return colors if np.ptp(colors, axis=2).any() else colors[..., 0]
    samples = read_samples(path)
    if samples.shape[2] >= 3 and holds_ids(path) and not alpha_holds_ids(samples):
        # The indices of a palette are ids, unless an optimizer has made them from colors.
        indices = read_ids(path)
        colors, alpha = samples[..., :3], samples[..., 3:]
        is_black = colors.max(axis=2) == 0
        if is_black.all():
            is_cut_out = alpha[indices == 0].any() and not alpha.all()
            return samples if is_cut_out or not np.ptp(indices) else indices
        if not is_mask and np.ptp(colors, axis=2).any() and is_black[indices == 0].all():
            return indices
    return samples


def find_meaning(files: Sequence[Path], known: Meaning) -> Meaning:
    """Return what most of some files prove about the floats of their source, or else "unknown"."""
    arrays = (_read_array(file) for file in files if file.suffix.lower() == ".npy")
    proofs = Counter(interpret_floats(array, known).proven for array in arrays)
    del proofs["unknown"]
    return proofs.most_common(1)[0][0] if proofs else "unknown"


def read_stack(path: Path) -> np.ndarray | None:
    """Read the scores or masks (K, H, W) of a file, or return None if it holds an image."""
    return as_stack(_read_array(path)) if path.suffix.lower() == ".npy" else None


def _read_array(path: Path) -> np.ndarray:
    return without_batch_axes(read_npy(path))


def is_lossy(path: Path) -> bool:
    """Return whether a file is a JPEG image, or a WebP image with lossy compression."""
    data = read_bytes(path)
    if data[:4] + data[8:12] != b"RIFFWEBP":
        return data.startswith(JPEG_SIGNATURE)
    start = 12
    while start < len(data) and data[start : start + 4] != b"VP8L":  # The chunk of a lossless image.
        length = int.from_bytes(data[start + 4 : start + 8], "little")
        start += 8 + length + length % 2
    return start >= len(data)


def to_values(pixels: np.ndarray, blending: Blending = "any") -> tuple[np.ndarray, bool]:
    """Return an integer image (H, W), and whether the edges were soft and have been made sharp.

    Raises:
        ValueError: The array is not a numeric image, or it is a photograph.
    """
    if pixels.ndim == 3 and pixels.shape[2] == 1:
        pixels = pixels[..., 0]
    is_image = pixels.ndim == 2 or (pixels.ndim == 3 and pixels.shape[2] <= 4)
    if not is_image or not pixels.size or pixels.dtype.kind not in "biuf" or not np.isfinite(pixels).all():
        raise ValueError(
            f"expected finite numbers of shape (H, W), got {pixels.dtype} of shape {pixels.shape}"
        )
    has_8_bits = pixels.dtype.itemsize == 1 or pixels.dtype.kind == "f"  # Only ids need wider integers.
    if pixels.dtype.kind == "f" and (pixels != np.rint(pixels)).any():
        blending = "any"
        pixels = np.rint(pixels * 255 if pixels.max() < 1.5 else pixels).clip(0, 255)
    if pixels.ndim == 3:
        pixels = _without_alpha(pixels if pixels.max() <= 255 else pixels >> 8)
    values = _pack(pixels) if pixels.ndim == 3 else pixels.astype(np.int64)
    top = int(values.max())
    if blending != "none" and has_void(values, (255, 65535, VOC_VOID)):
        blending = "none"
    if blending != "none" and has_8_bits and holds_8_bit_scores(values):
        return 255 * (values > 127), True
    has_levels = top in range(64, 256) if has_8_bits else pixels.dtype == np.uint16 and top >= 60000
    # In 16 bits, most blended values have a single pixel, which looks like a tiny object.
    coarse = values if pixels.ndim == 3 or top < 256 else values >> 8
    if blending != "none" and (pixels.ndim == 3 or has_levels) and _is_soft(coarse):
        levels = pixels if pixels.ndim == 3 else coarse
        return _sharpen(np.atleast_3d(levels).clip(0).astype(np.uint8)), True
    if blending == "any" and has_8_bits and 1 < top < 64 and values.min() == 0 and _has_ramps(values):
        report_blended_labels()
    check_edges(pixels)
    return values, False


def _without_alpha(pixels: np.ndarray) -> np.ndarray:
    """Return the colors of an image, or its gray levels, or its alpha channel if that is the mask."""
    if pixels.shape[2] in (2, 4):
        pixels, alpha = pixels[..., :-1], pixels[..., -1]
        if alpha.min() < alpha.max():
            shown = pixels * (alpha > alpha.max() // 2)[..., None]
            is_cut_out = not shown.any() or _is_soft(_pack(shown))
            return (alpha * (255 / alpha.max())).astype(np.uint8) if is_cut_out else _without_alpha(shown)
    return pixels if np.ptp(pixels, axis=2).any() else pixels[..., 0]


def _pack(colors: np.ndarray) -> np.ndarray:
    wide = np.broadcast_to(colors, (*colors.shape[:-1], 3)).astype(np.int64)
    packed = COLOR | wide[..., 0] << 16 | wide[..., 1] << 8 | wide[..., 2]
    return np.where(packed == COLOR | wide[..., 0] * 0x010101, wide[..., 0], packed)


def _is_soft(values: np.ndarray) -> bool:
    """Return whether resizing, smoothing or compression has blended the values along the edges."""
    ids, unique_values = number_values(values)
    on_edge = cv2.morphologyEx(ids.astype(np.float32), cv2.MORPH_GRADIENT, _SQUARE) > 0
    areas, inner = (
        np.bincount(part, minlength=len(unique_values) + 1) for part in (ids.ravel(), ids[~on_edge])
    )
    is_thin = (areas > 0) & (inner <= 0.1 * areas)
    if len(unique_values) < 256:  # Among thousands of colors, most have a single pixel, which fills its box.
        is_thin[1:] &= ~fills_box(ids)
    return bool(is_thin.sum() >= 3 and areas[is_thin].sum() >= MIN_BLENDED_FRAC * on_edge.sum())


def _has_ramps(values: np.ndarray) -> bool:
    """Return whether interpolation has surrounded objects with the numbers between theirs and 0."""
    ids = values.astype(np.uint8)
    lowest, highest = (change(ids, _SQUARE, iterations=2) for change in (cv2.erode, cv2.dilate))
    is_ramp, on_edge = (lowest < ids) & (ids < highest), (lowest < highest) & (ids > 0)
    if np.mean(ids == 0) <= 0.5 or is_ramp.sum() <= MIN_BLENDED_FRAC * on_edge.sum():
        return False
    # A small object beside another lies between two numbers too, but it is the main part of its number.
    parts, part_values = split_into_parts(values)
    sizes, largest = np.bincount(parts.ravel())[1:], np.zeros(ids.max() + 1, np.int64)
    np.maximum.at(largest, part_values, sizes)
    is_ramp &= ~np.append(False, (sizes == largest[part_values]) & fills_box(parts))[parts]
    return bool(is_ramp.sum() > MIN_BLENDED_FRAC * on_edge.sum())


def _sharpen(image: np.ndarray) -> np.ndarray:
    """Give each pixel of an image (H, W, C) the nearest of the colors that fill an area."""
    gradients = (cv2.morphologyEx(image, cv2.MORPH_GRADIENT, _SQUARE, iterations=px) for px in (1, 2, 4))
    near, ranges, far = (np.atleast_3d(gradient).max(axis=2) for gradient in gradients)
    flat = image[ranges <= 8]
    _, first, counts = np.unique(_pack(flat), return_index=True, return_counts=True)
    colors = flat[first[np.argsort(-counts, kind="stable")]].astype(np.int16)
    if image.shape[2] == 1:  # A small or very soft object has no flat part.
        colors = np.vstack([colors, [[image.min()], [image.max()]]])
    levels: list[np.ndarray] = []
    while len(colors) and len(levels) <= MAX_LEVELS:
        levels.append(colors[0])
        colors = colors[np.abs(colors - colors[0]).max(axis=1) >= LEVEL_TOLERANCE]
    nearest, distance = _find_nearest(image, levels)
    if len(levels) > MAX_LEVELS or np.mean(distance <= 4) < MIN_FLAT_FRAC * (1 if len(levels) > 2 else 0.2):
        raise NotAMask(
            "looks like a photograph, or like labels drawn over one: save the masks on a plain background"
        )
    # A flat region may lose its level, and a blur may add one. JPEG shifts levels only in blocks of 8 px.
    flat_levels = [levels[at] for at in np.unique(nearest[ranges == 0])]
    is_gray = image.shape[2] == 1
    is_mask = is_gray and sorted(level.item() for level in flat_levels) == [0, 255]
    # Enlarging a mask leaves small flat spots of any level.
    is_lost = (distance[(ranges if is_mask else near) == 0] > LEVEL_TOLERANCE / 4).any()
    is_added = is_gray and len(levels) > max(2, len(flat_levels))
    if is_lost or (distance[far == 0] > 2).any() or (is_added and not is_mask):
        check_edges(image)
    if is_added and is_mask:
        # The other levels are the peaks of small objects that the blur has dimmed.
        levels = flat_levels
        nearest, _ = _find_nearest(image, levels)
    if len(levels) > 2:
        nearest = _without_seams(nearest, len(levels))
    exact = np.array(levels)
    exact[exact.max(axis=1) < LEVEL_TOLERANCE] = 0
    exact[exact.min(axis=1) > 255 - LEVEL_TOLERANCE] = 255
    return np.asarray(_pack(exact)[cv2.medianBlur(nearest, 3).astype(int)])


def _find_nearest(image: np.ndarray, levels: Sequence[np.ndarray]) -> tuple[np.ndarray, np.ndarray]:
    """Return the index of the level that is nearest to each pixel of an image (H, W, C), and its distance."""
    nearest = np.zeros(image.shape[:2], np.uint8)
    distance = np.full(image.shape[:2], 255, np.uint8)
    for at, level in enumerate(levels):
        difference = np.abs(image - level).max(axis=2).astype(np.uint8)
        nearest[difference < distance] = at
        distance = np.minimum(difference, distance)
    return nearest, distance


def _without_seams(nearest: np.ndarray, count: int) -> np.ndarray:
    """Remove the thin seams in which the blend of two colors resembles a third."""
    is_seam = nearest > 0  # A thin strip of the background is a gap.
    for at in range(1, count):
        is_seam &= (
            cv2.morphologyEx((nearest == at).view(np.uint8), cv2.MORPH_OPEN, _SQUARE, iterations=2) == 0
        )
    return fill_from_nearest(nearest, is_seam)


def fill_from_nearest(values: np.ndarray, holes: np.ndarray, reach_px: float = np.inf) -> np.ndarray:
    """Give each pixel of the holes the value of the nearest other pixel, if that is within reach."""
    from scipy import ndimage

    if holes.all() or not holes.any():
        return values
    distances, nearest = ndimage.distance_transform_edt(holes, return_indices=True)
    return np.where(distances <= reach_px, values[*nearest], values)
