"""Use of the object tracks in the flow of a pair.

- A stationary object is treated as part of the static scene. If it is large, a smooth surface is fitted to
  its depth.
- The tracked motion of a moving object is one of the candidates for its flow. It also covers pixels that
  leave the image.
- A detected or propagated mask may miss parts of a near object. It is extended to the neighboring pixels that
  follow the object's motion.
- If the label is a bounding box, it also contains background. Pixels that match the static scene better than
  the object keep the static flow.
"""

import numpy as np

from semraft.inference.objects import Instances
from semraft.inference.scene.matches import ObjectIds
from semraft.video.drive.objects.reading import Reading

MIN_SHAPED_FRAC = 0.005
"""A stationary object that covers this fraction of the frame gets a smooth shape."""


def useful_labels(objects: Instances | None, readings: list[Reading]) -> ObjectIds | None:
    """Return the labels without small stationary objects, which the static scene already explains."""
    if objects is None:
        return None
    if not readings:
        return objects.ids
    areas = np.prod(objects.boxes[:, 2:] - objects.boxes[:, :2], axis=1)
    is_small = areas < MIN_SHAPED_FRAC * objects.ids.size
    is_kept = np.r_[False, ~(is_small & [one.is_stationary for one in readings])]
    if not is_kept.any():
        return None
    numbers = np.where(is_kept, np.arange(len(is_kept)), 0).astype(np.int32)
    return np.asarray(numbers[objects.ids])
