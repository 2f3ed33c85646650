"""Whether the boxes of a source are in the pixels of its frames, as a sample of the frames shows."""

from collections.abc import Sequence

import numpy as np

from semraft.data.objects.detections import Detection, boxes_in_frame
from semraft.data.objects.doubts import doubt
from semraft.sample.instances import Size
from semraft.system.notices import option, warn

MAX_METERS = 5
"""The width and the height of a road user in meters stay below this number, which few boxes in pixels do."""
MAX_ASPECT = 8
"""No road user is more slender than this, unless the edge of the frame cuts it."""
MAX_FRACTION = 2
"""A coordinate that is a fraction of the frame stays below this number."""
MAX_OUTSIDE_FRAC = 0.25
"""A tracker may extrapolate this fraction of its boxes beyond the frame."""
MIN_INSIDE_FRAC = 0.7
"""An object that was detected has this fraction of its box in the frame at some time."""

type Samples = Sequence[tuple[list[Detection], Size]]
"""The detections and the size of some frames, each of which has at least one."""


def check_units(samples: Samples, max_outside_frac: float = MAX_OUTSIDE_FRAC) -> None:
    """Raise a ValueError if the boxes are fractions or meters, or if too many lie outside their frames."""
    boxes, ends = _stack(samples)
    size = samples[0][1]
    if boxes.max() <= MAX_FRACTION:
        raise ValueError(f"the boxes are fractions of the frame: multiply them by {size[1]} and {size[0]}")
    if (outside := np.mean(_fractions_inside(boxes, ends) < 0.1)) > max_outside_frac:
        raise ValueError(f"{outside:.0%} of the boxes lie outside the frames: {_resolution_remedy(size)}")
    sides = boxes[:, 2:] - boxes[:, :2]
    shorter, longer = np.sort(sides).T
    is_whole = ((boxes[:, :2] > 0) & (boxes[:, 2:] + 1 < ends)).all(axis=1)
    is_tiny = np.where(is_whole & (longer > MAX_ASPECT * shorter), shorter, longer) < MAX_METERS
    if is_tiny.mean() > 0.5 and (sides[is_tiny] % 1).any():
        finding = f"{is_tiny.sum()} of {len(boxes)} boxes are narrower than {MAX_METERS} px"
        doubt(finding, f"give their sizes in pixels, not meters. {_way_to_keep()}")


def check_fit(samples: Samples, has_untitled_sizes: bool) -> None:
    """Raise a ValueError if the boxes of files may have been made for larger frames, or may hold corners.

    Args:
        has_untitled_sizes: Whether only the format says that the last two numbers are the width and height.
    """
    boxes, ends = _stack(samples)
    # Both faults enlarge the boxes to the right and downward.
    is_cut = _fractions_inside(boxes.clip(0), ends) < MIN_INSIDE_FRAC
    if has_untitled_sizes and _may_hold_corners(boxes, ends, bool(is_cut.any())):
        doubt(
            "the widths and heights may be the right and bottom edges",
            "if they are, convert them, or give a text file the header "
            f"frame,id,bb_left,bb_top,right,bottom,score. {_way_to_keep()}",
        )
    elif is_cut.mean() > MAX_OUTSIDE_FRAC:
        tracks = np.array([detection.track for detections, _ in samples for detection in detections])
        is_leaving = (tracks >= 0) & np.isin(tracks, tracks[~is_cut])
        finding = f"{is_cut.mean():.0%} of the boxes reach far outside the frames"
        if np.mean(is_cut & ~is_leaving) > MAX_OUTSIDE_FRAC:
            doubt(finding, f"{_resolution_remedy(samples[0][1])}. {_way_to_keep()}")
        else:
            warn(f"objects: {finding}, as their tracks enter or leave them")


def _may_hold_corners(boxes: np.ndarray, ends: np.ndarray, is_cut: bool) -> bool:
    """Return whether all sizes are valid as corners too, and fit the frame or each other better as such."""
    starts = boxes[:, :2]
    sizes = boxes[:, 2:] - starts
    if not ((starts < sizes) & (sizes <= ends + 1)).all():
        return False
    # The size of a near vehicle at the frame's top left corner also exceeds its position, but by far.
    is_steadier = (sizes - starts).std(axis=0).sum() + 1 < sizes.std(axis=0).sum()
    return bool(is_cut or (is_steadier and np.mean(starts / sizes) > 0.4))


def _stack(samples: Samples) -> tuple[np.ndarray, np.ndarray]:
    """Return all boxes (N, 4) in pixels, and the width and height (N, 2) of the frame of each."""
    boxes = np.vstack([boxes_in_frame(*sample) for sample in samples])
    return boxes, np.array([size[1::-1] for detections, size in samples for _ in detections])


def _fractions_inside(boxes: np.ndarray, ends: np.ndarray) -> np.ndarray:
    clipped = boxes.clip(0, np.tile(ends, 2))
    areas, inside = ((edges[:, 2:] - edges[:, :2]).prod(axis=1) for edges in (boxes, clipped))
    return np.asarray(inside / np.maximum(areas, 1e-9))


def _resolution_remedy(size: Size) -> str:
    return f"scale them to the resolution {size[1]}x{size[0]}, and do not confuse corners and sizes"


def _way_to_keep() -> str:
    return f"If the boxes of the files are right, pass {option('objects_format', 'boxes')}"
