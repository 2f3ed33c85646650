"""What the earlier pairs of a drive add to a pair, before and after its own estimate."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.drive.camera.agreement import adopt_travel
from semraft.drive.camera.depth import use_known_depth
from semraft.drive.depth_map import DepthSources, keep_measured_depth
from semraft.drive.imaging.levels import standardize
from semraft.drive.objects.instances import Instances
from semraft.drive.objects.marks import confirm_moving, mark_moving, useful_labels
from semraft.drive.pairs.tasks import Handover, Task
from semraft.drive.scene.correspondence.matching import Box
from semraft.drive.scene.picture.bars import find_picture
from semraft.geometry.sizes import resize_mask, shrink
from semraft.geometry.types import Region
from semraft.inference.finishing import with_scene
from semraft.inference.pair_inputs import PairInputs
from semraft.inference.settings import working_size
from semraft.sample import Estimate, Mask, required


class KnownDrive(NamedTuple):
    """The `Drive` of one task. `objects2` are the rectified objects of its second image."""

    task: Task
    objects2: Instances | None

    def add_priors(self, pair: PairInputs) -> PairInputs:
        _, _, step, objects = self.task.rectified
        ids = useful_labels(objects, self.task.readings)
        masks = [mask for mask in (step.hints.fixed, pair.hints.fixed) if mask is not None]
        hints = replace(
            step.hints,
            fixed=masks[0] | masks[-1] if masks else None,
            unseen=pair.hints.unseen,
            levels=pair.hints.levels,
            dropped=None if objects is None or ids is None else objects.ids != ids,
        )
        return pair._replace(objects=ids, hints=hints, objects2=self.objects2)

    def reconcile(self, pair: PairInputs, estimate: Estimate) -> Estimate:
        """Take an estimate through the stages of a sequence, in the order that docs/design.md shows."""
        task = self.task
        _, _, step, objects = task.rectified
        memory = task.memory
        handover = memory.incoming.handover.result()
        if step.is_repeated:
            memory.outgoing.close(memory.incoming.objects.result(), handover)
        if estimate.scene is None:
            return estimate
        hints = pair.hints
        size = pair.image1.shape
        working = working_size(size, task.settings)
        scene = mark_moving(estimate.scene, objects, task.readings, working, hints.fixed)
        if hints.memory is None:
            return with_scene(estimate, scene)

        first, second = (shrink(image, working) for image in (pair.image1, pair.image2))
        picture = find_picture(first, second)
        on_object, on_wall = (
            _pad_bars(required(mask), picture, working) for mask in (memory.on_object, memory.on_wall)
        )
        fixed = resize_mask(_mark_bars(hints.fixed, picture, working), scene.moving.shape)
        levels = required(hints.levels).without_amplified_artifacts()
        first, second = (standardize(image, levels) for image in (first, second))
        scene, depth = use_known_depth(handover.depth, scene, first, second, fixed, on_object, on_wall)
        # The caller may change the arrays of the result.
        copy = replace(scene, flow=scene.flow.copy(), moving=scene.moving.copy())
        memory.outgoing.close(handover=Handover(copy, depth, memory.cars_by_track))
        scene = confirm_moving(handover.scene, scene, pair.objects)
        scene = adopt_travel(scene, step.travel.resized(size, scene.moving.shape), fixed)
        sources = DepthSources(first, fixed, hints.road, step.travel.distance_m, objects, task.readings)
        return with_scene(estimate, keep_measured_depth(scene, sources))


def _mark_bars(known: Mask | None, picture: Box, size: tuple[int, ...]) -> Region:
    """Return the fixed pixels with the black bars."""
    fixed = np.ones(size, bool)
    fixed[picture] = False if known is None else resize_mask(known, size)[picture]
    return fixed


def _pad_bars(mask: Region, picture: Box, size: tuple[int, ...]) -> Region:
    """Place a mask of the picture between the black bars."""
    padded = np.zeros(size, bool)
    padded[picture] = resize_mask(mask, padded[picture].shape)
    return padded
