"""Videos that imitate a drive or another speed, and the comparison of two flows without ground truth."""

from collections.abc import Sequence
from itertools import islice

import av
import cv2
import numpy as np

from semraft.sample import Flow, Image

RATE = 30
APART_PX, APART_FRAC = 3.0, 0.3


def draw_pattern(source: str, count: int) -> list[Image]:
    """Return the first frames of one of FFmpeg's patterns, such as "testsrc2=size=640x360"."""
    with av.open(f"{source}:rate={RATE}", format="lavfi") as video:
        return [frame.to_ndarray(format="rgb24") for frame in islice(video.decode(video=0), count)]


def move_photograph(image: Image, count: int, right_px: float, down_px: float, zoom: float) -> list[Image]:
    """Shift an image and enlarge it around its center, by the same amount in each frame."""
    height, width = image.shape[:2]
    frames = []
    for number in range(count):
        warp = cv2.getRotationMatrix2D((width / 2, height / 2), 0, zoom**number)
        warp[:, 2] += number * right_px, number * down_px
        frames.append(cv2.warpAffine(image, warp, (width, height), borderMode=cv2.BORDER_REFLECT))
    return frames


def wet_road(images: Sequence[Image], rows: range, mirrored_frac: float) -> list[Image]:
    """Blend some rows with the mirror image of the rows above them."""
    frames = [image.copy() for image in images]
    for frame in frames:
        mirrored = frame[rows.start - 1 :: -1][: len(rows)].copy()
        road = frame[rows.start : rows.stop]
        road[:] = cv2.addWeighted(road, 1 - mirrored_frac, mirrored, mirrored_frac, 0)
    return frames


def measure_disagreement(flow: Flow, other: Flow) -> float:
    """Return the percentage of the image's lower half in which at least one of two flows is clearly wrong."""
    first, second = (field[len(field) // 2 :] for field in (flow, other))
    longer_px = np.maximum(np.linalg.norm(first, axis=2), np.linalg.norm(second, axis=2))
    is_apart = np.linalg.norm(first - second, axis=2) > np.maximum(APART_PX, APART_FRAC * longer_px)
    return 100 * float(is_apart.mean())
