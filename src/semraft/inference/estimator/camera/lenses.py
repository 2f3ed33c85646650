"""The conversion of a drive's estimates from its pinhole to the frames, and to another pinhole."""

from dataclasses import replace

import numpy as np

from semraft.inference.estimator.camera.exposure import warp_exposure
from semraft.inference.estimator.camera.fixed_parts import FixedParts
from semraft.inference.estimator.camera.state import DriveState, Step
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.correspondence.matching import Positions, sample, transform
from semraft.inference.lens.pinhole import Pinhole
from semraft.sample.geometry.sizes import interpolate, scaling


def restore_step(pinhole: Pinhole, step: Step) -> Step:
    """Convert what a drive knows about a pair to the frames. The road stays with the pinhole."""
    if (rectifier := pinhole.rectifier) is None:
        return step
    fixed = pinhole.fixed
    if step.hints.fixed is not None:
        detected_mask = rectifier.labels_to_frame(step.hints.fixed) & ~rectifier.beyond
        fixed = detected_mask if fixed is None else detected_mask | fixed
    hints = Hints(intrinsics=pinhole.camera.intrinsics, fixed=fixed, is_stationary=step.hints.is_stationary)
    travel = replace(step.travel, camera=rectifier.motion_to_frame(step.travel.camera))
    return step._replace(hints=hints, travel=travel)


def convert_state(state: DriveState, old: Pinhole, new: Pinhole, size: tuple[int, ...]) -> DriveState:
    """Resample the images of a state for another distortion of the same camera, at a new working size.

    The speed, the heading and the tilt stay, because both lenses agree near the center.
    """
    sources = _find_sources(old, new, state.parts.fixed.shape, size)
    fixed, reflection, support = (sample(image.astype(np.float32), sources) for image in state.parts)
    streaks = state.heading.streaks
    return replace(
        state,
        parts=FixedParts(fixed > 0.5, reflection, support),
        exposure=state.exposure and warp_exposure(state.exposure, sources),
        heading=replace(state.heading, streaks=None if streaks is None else sample(streaks, sources)),
        odometry=None,
        scenery=replace(state.scenery, frames=()),
    )


def _find_sources(old: Pinhole, new: Pinhole, old_size: tuple[int, ...], size: tuple[int, ...]) -> Positions:
    """Return the position of each pixel of the new working image in the old one."""
    positions = np.stack(list(np.indices(old.size, np.float32)[::-1]), axis=2)
    if old.rectifier is not None:
        positions = old.rectifier.labels_to_frame(positions)
    if new.rectifier is not None:
        positions = new.rectifier.image_to_pinhole(positions)
    return transform(scaling(old.size, old_size)[:2], interpolate(positions, size).transpose(2, 0, 1))
