"""The labels of image 1 as they appear in image 2."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import Region
from semraft.inference.estimator.scene.foreground.boxes import rate_boxes
from semraft.inference.estimator.scene.foreground.object_motion import fit_affine
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.sample import Flow
from semraft.sample.geometry.bars import Box

_CLOSED = np.ones((5, 5), np.uint8)
"""The holes that are closed between the targets of an object that grows."""
_FIT_PX = 3.0


def carry_labels(objects: ObjectIds, flow: Flow) -> ObjectIds:
    """Move each label along the flow. The object that ends lower is nearer, and covers the others."""
    boxed, prior = rate_boxes(objects, objects > 0)
    carried = np.zeros_like(objects)
    for box, mask in sorted(object_masks(objects), key=lambda box_and_mask: box_and_mask[0][0].stop):
        is_box = boxed[box][mask].any()
        rows, columns = np.nonzero(mask & (prior[box] > 0))  # The corners of a box are background.
        starts = np.array([columns + box[1].start, rows + box[0].start], np.float32)
        targets = starts + flow[box][rows, columns].T
        reached = _move_box(box, starts, targets, flow.shape) if is_box else draw_points(targets, flow.shape)
        carried[reached] = objects[box][mask][0]
    return carried


def draw_points(targets: np.ndarray, size: tuple[int, ...]) -> Region:
    """Return the mask that some x and y (2, N) cover."""
    x, y = np.rint(targets).astype(np.intp)
    is_inside = (x >= 0) & (x < size[1]) & (y >= 0) & (y < size[0])
    reached = np.zeros(size[:2], np.uint8)
    reached[y[is_inside], x[is_inside]] = 1
    return np.asarray(cv2.morphologyEx(reached, cv2.MORPH_CLOSE, _CLOSED) > 0)


def _move_box(box: Box, starts: np.ndarray, targets: np.ndarray, size: tuple[int, ...]) -> Region:
    """Move a box with the motion of most of its points, so that it is still recognized as a box."""
    reached = np.zeros(size[:2], bool)
    if starts.shape[1] >= 3 and (motion := fit_affine(starts, targets, _FIT_PX)) is not None:
        rows, columns = box
        corners = motion @ np.array([[columns.start, columns.stop], [rows.start, rows.stop], [1, 1]])
        (left, right), (top, bottom) = np.rint(corners).clip(0, max(size)).astype(int)
        reached[top:bottom, left:right] = True
    return reached
