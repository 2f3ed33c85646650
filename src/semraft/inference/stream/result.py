"""What `Stream` and `predict_video` return for each pair."""

from copy import deepcopy
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from semraft.inference.conversions import FlowArray
from semraft.inference.estimator.camera.travel import metric_depth
from semraft.inference.estimator.known_scale import measured_travel
from semraft.inference.estimator.step import StepResult
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.stream.options import require_positive
from semraft.inference.writers.captions import caption_objects, caption_speed, draw_captions
from semraft.inference.writers.flow_picture import choose_scale, draw_planes, find_outlines
from semraft.inference.writers.tables import REPEATED
from semraft.sample import Image
from semraft.sample.geometry.types import Scene
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.notices import warn


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, eq=False)
class StreamResult:
    """The result for two consecutive frames. Arrays and boxes are on the grid of the earlier frame.

    The arrays belong to the caller, who may change them.
    """

    frame: int
    """The number of the earlier frame, counted from 0."""
    flow: np.ndarray
    """The flow (H, W, 2) to the later frame, in pixels."""
    scene: Scene | None
    """The status, confidence, moving mask, camera motion and depth. It is None unless `finish` is "rigid"."""
    objects: list[ObjectMotion]
    """The labeled objects, followed by the moving objects that no label covers."""
    is_cut: bool
    """Whether the two frames show different scenes, so that their flow is not meaningful."""
    is_repeated: bool = False
    """Whether the later frame is a copy of the earlier one. The scene's status is then "unknown"."""
    speed_m_s: float | None = None
    """The camera's speed, or None if it, the scale or the time between the frames is not known."""
    speed_std_m_s: float | None = None
    """The standard deviation of the speed, which includes the uncertainty of the lens and the height."""
    distance_m: float | None = None
    """The distance that the camera has moved between the frames, or None if it is not known."""
    labels1: np.ndarray | None = None
    """The classes (H, W) of the earlier frame as in `segment`, or None if the network has no decoder."""
    labels2: np.ndarray | None = None
    """The classes of the later frame, on its own grid. They are the `labels1` of the next result."""
    occluded1: np.ndarray | None = None
    """The occlusion head's mask (H, W) of the pixels that the later frame does not show. It is None if the
    network has no such head, and with `fast`."""
    uncertainty: np.ndarray | None = None
    """The expected error (H, W) of SEA-RAFT's own flow in pixels, as in `estimate`. It is None for RAFT, and
    if `fast` has replaced the network."""
    image: Image | None = None
    """The earlier frame (H, W, 3) in RGB. Only a result that was stored before release 0.20.0 has none."""
    time_s: float | None = None
    """The time of the earlier frame in the video or as given to `push`, or None if it is not known."""
    color_scale_px: float | None = None
    """The flow that has the full color in the whole video. A stream does not know it."""

    @cached_property
    def depth_m(self) -> np.ndarray | None:
        """The depth (H, W) in meters, with NaN where it is not known. It is computed from `scene`, if any."""
        return None if self.scene is None else metric_depth(self.scene, self.distance_m)

    def draw_overlay(self, scale_px: float | None = None) -> Image:
        """Draw the flow, the moving objects and the speed over the earlier frame, as `--overlay` does.

        Args:
            scale_px: The flow in pixels that has the full color. Default: `color_scale_px`, or else a value
                that suits this pair. Pass one value for all results of a stream, or their colors flicker.

        Returns:
            An RGB image (H, W, 3).

        Raises:
            ValueError: The result has no `image`.
        """
        if self.image is None:
            raise ValueError("this result was stored without its image: predict the pair again to draw it")
        require_positive("scale_px", scale_px)
        scale_px = scale_px or self.color_scale_px or choose_scale([self.flow])
        moving = None if self.scene is None or self.is_cut else self.scene.moving
        picture = draw_planes(self.image, self.flow, scale_px, find_outlines(moving))
        speed = [] if self.speed_m_s is None else [caption_speed(self.speed_m_s)]
        draw_captions(picture, (*speed, *caption_objects(self.objects)))
        return picture.to_rgb()


class ResultBuilder:
    """Converts the consecutive steps of the estimator to results, which share no arrays with its state."""

    def __init__(self, color_scale_px: float | None = None) -> None:
        self._color_scale_px = color_scale_px
        self._was_rejected = False

    def build(self, number: int, step_result: StepResult) -> StreamResult:
        """Return the result of a pair. A pair without a rigid scene warns, unless the one before it did."""
        seen, estimate, motions = step_result
        motion = seen.frame_motion
        travel = measured_travel(motion, estimate.scene)
        scene = estimate.scene
        was_rejected = self._was_rejected
        self._was_rejected = scene is not None and scene.is_rejected
        if scene is not None and scene.is_rejected and not was_rejected:
            warn(f"frames {number} and {number + 1} are not refined by the geometry: {scene.reason}")
        if scene is not None and motion.is_repeated and not scene.is_rejected:
            scene = replace(scene, status="unknown", reason=REPEATED)
        return StreamResult(
            frame=number,
            flow=estimate.flows[-1].copy().view(FlowArray),
            scene=scene,
            objects=deepcopy(motions),
            is_cut=motion.is_cut,
            is_repeated=motion.is_repeated,
            speed_m_s=travel.speed_m_s,
            speed_std_m_s=travel.speed_std_m_s,
            distance_m=travel.distance_m,
            labels1=estimate.labels1,
            labels2=estimate.labels2,
            occluded1=estimate.occluded1,
            uncertainty=estimate.uncertainty,
            image=seen.pair.frames.image1.copy(),
            time_s=seen.pair.frames.time_s,
            color_scale_px=self._color_scale_px,
        )
