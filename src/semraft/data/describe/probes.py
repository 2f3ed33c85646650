"""Properties of frames and flow that are measured on a small sample of the files."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.data.checks.zeros import SEARCHED_PAIRS, measure_zeros
from semraft.data.datasets.pair_table import Zeros
from semraft.data.describe.description import Guess
from semraft.data.describe.pairing import Family, Fit, Pairs
from semraft.data.describe.roles import Roles
from semraft.data.files.arrays import read_mask_file
from semraft.data.files.flow_units import find_zeros
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import narrow_range, read_full_depth
from semraft.sample import DamagedFile, Mask, spread

FRAMES_LOOKED_AT = 8
"""Number of frames, spread evenly, that are opened for their size and bit depth."""
MIN_DENSE_FRAC = 0.75
"""Flow is sparse if less than this fraction of the valid pixels has valid right and lower neighbors."""
MAX_CROP = (288, 960)


class Validity(NamedTuple):
    """The valid pixels of some flow files."""

    valid_frac: float
    is_sparse: bool
    """Whether they are scattered, like a lidar's points."""
    zeros_fracs: list[float]
    """The result of `measure_zeros` for each file."""


def choose_crop(folder: Path, frames: Sequence[Path], has_stills: bool, upright: bool) -> tuple[int, int]:
    """Choose a crop that fits all frames, or half of the still images, since the others are enlarged."""
    sizes = [image.shape[:2] for image in sample_frames(folder, frames, upright)] or [MAX_CROP]
    height, width = np.minimum(np.quantile(sizes, 0.5 if has_stills else 0, axis=0), MAX_CROP)
    return int(height) // 8 * 8, int(width) // 8 * 8


def describe_size_mismatch(folder: Path, flows: Family) -> str:
    """Describe how the first of some flow files differs in size from its frame, or return ""."""
    path, (frame, *_) = next(iter(flows.files.items()))
    with suppress(DamagedFile, OSError):
        arrays = read_flow(folder / path, flows.kind.encoding)[0], read_full_depth(folder / frame)
        flow_size, frame_size = (f"{array.shape[1]}x{array.shape[0]}" for array in arrays)
        if flow_size != frame_size:
            return f"the flow's size is {flow_size}, but the frames are {frame_size}"
    return ""


def sample_frames(folder: Path, frames: Sequence[Path], upright: bool = False) -> Iterator[np.ndarray]:
    """Yield a sample of the frames in their full depth, without those that can't be read."""
    for frame in spread(frames, FRAMES_LOOKED_AT):
        with suppress(DamagedFile, OSError):
            yield read_full_depth(folder / frame, upright)


def find_low_contrast(folder: Path, frames: Sequence[Path]) -> Iterator[Guess]:
    """Yield a finding if the first of some 16-bit frames uses a narrow range of values."""
    for image in sample_frames(folder, frames[:1]):
        if narrow := narrow_range([image]):
            why = "training keeps few of these levels: stretch the frames to 8 bits first"
            yield Guess("contrast", f"{frames[0]} holds values from {narrow[0]} to {narrow[1]}", "sure", why)


def measure_validity(
    folder: Path, pairs: Pairs, splits: Sequence[str], fit: Fit, roles: Roles, zeros: Zeros | None
) -> Validity | None:
    """Measure the valid pixels and the zeros in a sample of the flow files of each split."""
    masks = {
        role: roles.chosen[role].family.of_frame() for role in roles.chosen.keys() & {"valid", "invalid"}
    }
    flows: dict[str, list[tuple[Path, Path]]] = defaultdict(list)
    for (pair, path), split in zip(pairs, splits, strict=True):
        if path:
            flows[split].append((pair.image1, folder / path))
    fractions = []
    for frame, path in (each for of_split in flows.values() for each in spread(of_split, SEARCHED_PAIRS)):
        with suppress(DamagedFile, OSError):
            flow, valid = fit.units.read(path, use_mask=not fit.family.kind.holds_occlusion)
            known = valid & ~find_zeros(flow, valid.shape) if zeros == "unknown" else valid.copy()
            for role in (role for role in masks if frame in masks[role]):
                mask = read_mask_file(folder / masks[role][frame], role=role)
                valid &= mask.shape == valid.shape and mask == (role == "valid")
            fractions.append((known.mean(), _dense_fraction(known), measure_zeros(flow, valid)))
    if not fractions:
        return None
    valid_frac, dense_frac, _ = np.mean(fractions, axis=0).tolist()
    return Validity(valid_frac, dense_frac < MIN_DENSE_FRAC, [zeros_frac for *_, zeros_frac in fractions])


def _dense_fraction(mask: Mask) -> float:
    """Return the fraction of a mask's pixels whose right and lower neighbors are in the mask too."""
    inner = mask[:-1, :-1]
    return float((inner & mask[1:, :-1] & mask[:-1, 1:]).sum() / max(1, inner.sum()))
