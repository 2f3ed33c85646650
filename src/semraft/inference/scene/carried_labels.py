"""The labels of image 1 as they appear in image 2."""

import cv2
import numpy as np

from semraft.inference.scene.matches import ObjectIds
from semraft.inference.scene.objects import object_masks
from semraft.sample import Flow

_CLOSED = np.ones((5, 5), np.uint8)
"""The holes that are closed between the targets of an object that grows."""


def carry_labels(objects: ObjectIds, flow: Flow) -> ObjectIds:
    """Move each labeled pixel along its flow. The object that ends lower is nearer, and covers the others."""
    carried = np.zeros_like(objects)
    for box, mask in sorted(object_masks(objects), key=lambda found: found[0][0].stop):
        starts = np.argwhere(mask) + np.array([box[0].start, box[1].start])
        targets = np.rint(starts + flow[box][mask][:, ::-1]).astype(np.intp)
        is_inside = ((targets >= 0) & (targets < objects.shape)).all(axis=1)
        reached = np.zeros(objects.shape, np.uint8)
        reached[*targets[is_inside].T] = 1
        carried[cv2.morphologyEx(reached, cv2.MORPH_CLOSE, _CLOSED) > 0] = objects[box][mask][0]
    return carried
