"""The use of labels on top of the flow without them.

A label changes the flow only around its object, and only where the images do not contradict it. Everything
else keeps the flow without labels, so that a label cannot change a distant wall by chance.
"""

from dataclasses import replace

import cv2
import numpy as np

from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.cars.splitting import split_regions
from semraft.inference.estimator.scene.cars.stage import is_car_shape_enabled
from semraft.inference.estimator.scene.choice.proposals import Proposals, add_labels
from semraft.inference.estimator.scene.choice.selection import Selection, select
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    HALF,
    Positions,
    Region,
    dilate,
    from_half_grid,
)
from semraft.inference.estimator.scene.foreground.contradiction import find_contradicted, rate_label
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.sample import Flow
from semraft.sample.geometry.sizes import resize_flow, resize_mask
from semraft.sample.geometry.types import SceneOptions

REACH_FRAC = 0.6
"""A label may change the flow up to this fraction of its box's longer side beyond that box."""


def apply_labels(
    plain: Proposals,
    selected: Selection,
    input_flow: Flow,
    objects: ObjectIds,
    hints: Hints,
    options: SceneOptions,
) -> tuple[Proposals, Selection, ObjectIds]:
    """Repeat a selection with labels. The hints are at the size of the pair, and `objects` at the flow's.

    Returns:
        The proposals with labels, the new selection, and the objects after their regions have been split.
    """
    pair = plain.pair
    earlier = pair.targets_of(resize_flow(selected.flow, pair.size))
    is_unsplit = np.zeros(earlier.shape[1:], bool)
    if hints.regions and is_car_shape_enabled(options):
        cars = split_regions(plain, earlier, objects, hints)
        hints = replace(hints, regions=hints.regions | set(np.unique(cars[cars != objects]).tolist()))
        is_unsplit = resize_mask((cars == 0) & (objects > 0), pair.size)[HALF]
        objects = cars
    proposals = add_labels(plain, resize_mask(objects, pair.size), hints, options)
    labeled = select(proposals, input_flow, objects)
    claimed = pair.targets_of(resize_flow(labeled.flow, pair.size))
    is_changed = _find_accepted(proposals, claimed - pair.pixels, earlier - pair.pixels, hints) & ~is_unsplit
    in_pixels = (from_half_grid(np.uint8(255) * is_changed, pair, input_flow.shape) > 127).view(np.uint8)
    selection = Selection(
        np.asarray(cv2.copyTo(labeled.flow, in_pixels, selected.flow.copy())),
        np.asarray(cv2.copyTo(labeled.input_share, in_pixels, selected.input_share.copy())),
        np.where(is_changed, labeled.confidence, selected.confidence),
        np.where(is_unsplit, selected.moving, labeled.moving),
    )
    return proposals, selection, objects


def _find_accepted(proposals: Proposals, claimed: Positions, earlier: Positions, hints: Hints) -> Region:
    """Return the points around the objects whose flow with labels is not contradicted."""
    ids = proposals.objects
    is_near = np.zeros(ids.shape, bool)
    is_contradicted = np.zeros(ids.shape, bool)
    for tight_box, mask in object_masks(ids):
        number = int(ids[tight_box][mask][0])
        reach = round(REACH_FRAC * max(mask.shape))
        rows, columns = (slice(max(part.start - reach, 0), part.stop + reach) for part in tight_box)
        box = rows, columns
        is_near[box] = True
        is_box = bool(proposals.boxed[tight_box][mask].any())
        label_mask = ids[box] == number
        is_instance = number not in hints.regions
        # A track has followed the object's motion over many pairs, so only a clear majority overrules it.
        is_tracked = is_instance and number <= len(hints.bodies) and hints.bodies[number - 1] is not None
        is_misplaced = proposals.on_object[tight_box].any()  # A confirmed object extends beyond the label.
        credit = np.inf if is_tracked and not is_misplaced else rate_label(mask, is_box)
        flows = claimed[:, *box], earlier[:, *box]
        is_contradicted[box] |= find_contradicted(proposals.pair, box, label_mask, *flows, credit)
        is_contradicted[box] |= find_contradicted(proposals.pair, box, ids[box] == 0, *flows, credit)
    # Without the dilation, a seam of background would follow the edge of a label across its object.
    return np.asarray(is_near & ~is_contradicted & ~dilate(proposals.on_object, 3))
