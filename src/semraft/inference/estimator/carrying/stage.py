"""The stages that carry the scene and the traffic of the preceding pair to the present one."""

import numpy as np

from semraft.inference.estimator.carrying.measurement import measure_changes
from semraft.inference.estimator.carrying.static_scene import predict_scene
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.correspondence.matching import sample
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model, to_pixels
from semraft.inference.estimator.scene.traffic.seeds import KnownObject
from semraft.inference.estimator.state import Memory, Traffic
from semraft.inference.estimator.views import Views
from semraft.sample import required
from semraft.sample.geometry.bars import find_picture
from semraft.sample.geometry.sizes import interpolate, reduced_size, resize_mask, scaling, shrink
from semraft.sample.geometry.types import Region, Scene

GRID_PIXELS = 60_000
"""A scene is carried on a grid of at most this size."""
MAX_CHANGED_FRAC = 0.02
"""A pair is solved if the images contradict the carried flow on more of its pixels."""
MAX_OVERLAY_CHANGED_FRAC = 0.06
"""The same for a flow that is only drawn. These pixels get the measured flow in either case."""
CONTRADICTION = 0.7
"""A smaller change of the flow, in steps of the grid, is a drift that the measurement corrects well."""
MAX_NEW_MARKS_FRAC = 0.005
"""A larger new moving region is confirmed at once by a solved pair. A smaller one waits for the next."""


def carry_scene(memory: Memory, views: Views, fixed: Region) -> Memory | None:
    """Return the memory with a pair's scene on a coarse grid, or None if the pair must be solved.

    It has neither a depth nor cars, which the next solved pair measures again.
    """
    motion = views.seen.motion
    previous, new_marks = memory.scene, memory.new_marks
    if previous is None or previous.is_rejected or motion.tracked is None:
        return None
    if new_marks is not None and new_marks.mean() > MAX_NEW_MARKS_FRAC:
        return None
    # The drive may have found the road, or a stop, since the latest solved pair.
    if motion.hints.road is not None and not (previous.has_road and previous.status == "driving"):
        return None
    if motion.hints.is_stationary and previous.status == "driving":
        return None
    size = reduced_size(previous.moving.shape, GRID_PIXELS)
    pixels = np.ascontiguousarray(np.indices(size, np.float32)[::-1])
    fixed = resize_mask(fixed, size)
    to_grid = scaling(motion.tracked.ignored.shape, size)
    starts, ends = (points * to_grid.diagonal()[:2] + to_grid[:2, 2] for points in motion.tracked.tracks[:2])
    hints = Hints(road=motion.hints.road, veiled=motion.hints.veiled).resized(views.rectified.size, size)
    prediction = predict_scene(previous.resized(size), pixels, starts, ends, hints)
    if prediction is None:
        return None

    gray1, gray2 = (shrink(gray, size) for gray in motion.tracked.grays)
    measured, is_changed = measure_changes(prediction, pixels, (gray1, gray2), fixed)
    if hints.veiled is not None:  # As in a solved pair, a match of the reflections does not count.
        is_changed &= ~hints.veiled | prediction.scene.moving
    flow = prediction.scene.flow
    changes = np.linalg.norm(measured[is_changed] - flow[is_changed], axis=1)
    max_frac = MAX_CHANGED_FRAC if views.seen.pair.needs_large_flow else MAX_OVERLAY_CHANGED_FRAC
    if np.count_nonzero(changes > CONTRADICTION) > max_frac * is_changed.size:
        return None
    flow[is_changed] = measured[is_changed]
    if new_marks is not None:
        new_marks = sample(interpolate(new_marks * np.uint8(255), size), prediction.sources) > 0
    return Memory(prediction.scene.resized(size, fixed), new_marks=new_marks)


def carry_traffic(traffic: Traffic, scene: Scene, views: Views) -> Traffic:
    """Move the remembered objects along a carried flow, so that the next solved pair finds them."""
    if not traffic:
        return ()
    # The objects are in the pixels at which the picture between the black bars is matched.
    rows, columns = find_picture(views.working.image1, views.working.image2)
    cropped = rows.stop - rows.start, columns.stop - columns.start
    matched = reduced_size(cropped, views.seen.pair.options.max_pixels)
    uncrop = np.array([[1.0, 0, columns.start], [0, 1, rows.start], [0, 0, 1]])
    to_grid = scaling(views.working.size, scene.moving.shape) @ uncrop @ scaling(matched, cropped)
    factors, offsets = to_grid.diagonal()[:2, None].astype(np.float32), to_grid[:2, 2:].astype(np.float32)
    camera = required(scene.camera)

    def move(known: KnownObject) -> KnownObject:
        points = known.points * factors + offsets
        flow = sample(scene.flow, points[:, None])[0].T
        model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, points)
        turn = to_pixels(model.at_infinity) - points
        return KnownObject(known.points + flow / factors, (flow - turn) / factors)

    return tuple(move(known) for known in traffic if known.points.size)
