"""What the estimator is given for one pair."""

from typing import NamedTuple

import numpy as np

from semraft.data.frames import FramePair
from semraft.inference.lens.pinhole import Pinhole
from semraft.sample import Estimate, Image
from semraft.sample.geometry.sizes import reduced_size, shrink
from semraft.sample.geometry.types import SceneOptions
from semraft.sample.instances import Instances

DRIVE_PIXELS = 960 * 540
"""The `max_pixels` of a drive. 1080p and 4K are whole multiples of it, and are reduced quickly."""


class DrivePair(NamedTuple):
    """Two frames, their camera, and what is wanted of them."""

    frames: FramePair
    """They continue the preceding pair if their `name` is that pair's `name2`. They must not be changed."""
    pinhole: Pinhole
    """The stated, measured or assumed camera, with the pixels that the user has marked as fixed to it."""
    options: SceneOptions = SceneOptions()
    max_side: int | None = None
    """The longer side, in pixels, at which the pair is solved."""
    is_alone: bool = False
    """Whether the pair is no part of a drive, so that it has neither a speed nor remembered objects."""
    is_stamped: bool = True
    """Whether the duration comes from the times of the frames. Otherwise a repeated frame takes no time."""
    measures_lens: bool = False
    """Whether a distortion that the pair clearly shows replaces the lens of `pinhole`."""
    has_geometry: bool = True
    """Without it, the estimator only looks for a cut, and returns the input flow."""
    describes_objects: bool = True
    is_pipelined: bool = False
    """Whether other pairs are solved meanwhile, so that no core is spare."""
    may_be_carried: bool = False
    """Whether the scene of the preceding pair may be carried to this one, instead of solving it."""
    needs_large_flow: bool = True
    """Otherwise the flow is only drawn, so a scene may be carried further, and needs no confidence."""
    originals: tuple[Image, Image] | None = None
    """The images before their reduction to `frames`, which hides their compression."""

    @property
    def tracked_image(self) -> Image:
        """The first frame at the size at which objects are tracked, which is that of the matching."""
        image = self.frames.image1
        return image if self.is_alone else shrink(image, reduced_size(image.shape, self.options.max_pixels))


class FrameLabels(NamedTuple):
    """The labeled objects of a pair, in the pixels of `DrivePair.tracked_image`."""

    objects: Instances | None = None
    """The objects of the first frame."""
    carried: frozenset[int] = frozenset()
    """The track ids whose masks were propagated from earlier frames."""
    incomplete: frozenset[int] = frozenset()
    """The objects whose masks may be incomplete, because they were detected or propagated."""
    objects2: Instances | None = None
    """The objects of the second frame at its own size, for the backward flow. Default: `objects`, moved."""


class InputFlow(NamedTuple):
    """A flow that the geometry may refine, with the other outputs of its network."""

    estimate: Estimate
    """It is in the pixels of `Views.working`. If it has no flows, the estimator starts from DIS."""
    is_of_frames: bool = False
    """Whether the estimate is in the pixels of the frames instead."""
    is_trial: bool = False
    """Whether the flow is too weak to tell a stop from a drive in a close call."""
    needs_backward: bool = False

    @property
    def is_finite(self) -> bool:
        """False for a diverged network, which must not seem to work."""
        return not self.estimate.flows or bool(np.isfinite(self.estimate.flows[-1]).all())


NO_INPUT_FLOW = InputFlow(Estimate(flows=[]))
"""The input flow of a pair for which no network has run."""
