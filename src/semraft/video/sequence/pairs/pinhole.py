"""A pair as a pinhole would have seen it, which all geometry assumes, and the way back to the frames."""

from dataclasses import replace

import numpy as np

from semraft.data.frames import FramePair
from semraft.geometry.camera import Camera
from semraft.geometry.derived import share
from semraft.geometry.rectification import Field, Rectifier
from semraft.geometry.sizes import resize_flow
from semraft.geometry.types import CameraMotion, Hints
from semraft.inference.objects import Instances
from semraft.inference.optics.restoring import restore_estimate
from semraft.inference.scene.bars import mark_bars
from semraft.sample import Estimate, Mask
from semraft.video.drive.camera.follower import CameraFollower
from semraft.video.drive.camera.state import DriveState, Step


class Pinhole:
    """Converts between the frames of a camera and its pinhole. Without distortion, nothing changes.

    Args:
        fixed: The pixels of the frames that the user has marked as fixed to the camera.

    Attributes:
        hints: The matrix K of the pinhole, and its pixels that show nothing of the scene.
    """

    def __init__(self, camera: Camera, fixed: Mask | None = None) -> None:
        self.camera = camera
        self._fixed = fixed
        self.rectifier = None if camera.is_pinhole else Rectifier(camera)
        self.hints = Hints(intrinsics=camera.intrinsics, fixed=fixed)
        if self.rectifier is not None:
            self.hints = self.rectifier.complete_hints(Hints(), fixed)

    def create_follower(self, state: DriveState | None = None, max_side: int | None = None) -> CameraFollower:
        """Return a follower of the camera's motion in the pinhole's images."""
        return CameraFollower(
            self.hints.fixed, self.hints.intrinsics, state, self.camera.height_m, max_side, self.rectifier
        )

    def complete_hints(self, hints: Hints, pair: FramePair) -> Hints:
        """Add what the frames of a pair do not show. Their black bars are not straight in the pinhole."""
        if self.rectifier is None:
            return hints
        return self.rectifier.complete_hints(hints, mark_bars(pair.image1, pair.image2))

    def rectify_pair(self, pair: FramePair) -> FramePair:
        """Return the pair with the pinhole's images."""
        share(pair.image1, pair.image2)
        if self.rectifier is None:
            return pair
        image1, image2 = map(self.rectifier.image_to_pinhole, (pair.image1, pair.image2))
        return replace(pair, image1=image1, image2=image2)

    def rectify_objects(self, objects: Instances) -> Instances:
        """Return the objects in the pinhole's image. An object beyond it keeps one pixel at the border."""
        if self.rectifier is None:
            return objects
        ids = self.rectifier.labels_to_pinhole(objects.ids)
        ids[self.rectifier.unseen] = 0
        is_lost = np.bincount(ids.ravel(), minlength=objects.count + 1)[1:] == 0
        for at in np.flatnonzero(is_lost):
            left, top, right, bottom = objects.boxes[at].tolist()
            x, y = self.rectifier.point_to_pinhole((left + right) // 2, (top + bottom) // 2)
            free = np.flatnonzero(ids[:, x] == 0)
            ids[free[np.abs(free - y).argmin()] if len(free) else y, x] = at + 1
        return replace(objects, ids=ids)

    def rectify_flow(self, flow: Field) -> Field:
        """Convert a flow of the frames."""
        return flow if self.rectifier is None else self.rectifier.flow_to_pinhole(flow)

    def rectify_motion(self, motion: CameraMotion) -> CameraMotion:
        """Give a motion of the frames the pinhole's matrix K."""
        return motion if self.rectifier is None else replace(motion, intrinsics=self.rectifier.intrinsics)

    def restore_flow(self, flow: Field, size: tuple[int, ...]) -> Field:
        """Convert a flow of the pinhole, which may be reduced, to the vectors of frames of this size."""
        if self.rectifier is not None:
            return self.rectifier.flow_to_frame(resize_flow(flow, self.rectifier.size))
        return flow if flow.shape[:2] == size[:2] else flow * np.float32(size[1] / flow.shape[1])

    def restore_step(self, step: Step) -> Step:
        """Convert what a drive knows about a pair. The road stays with the pinhole."""
        if (rectifier := self.rectifier) is None:
            return step
        fixed = self._fixed
        if step.hints.fixed is not None:
            found = rectifier.labels_to_frame(step.hints.fixed) & ~rectifier.beyond
            fixed = found if fixed is None else found | fixed
        hints = Hints(intrinsics=self.camera.intrinsics, fixed=fixed, is_stationary=step.hints.is_stationary)
        travel = replace(step.travel, camera=rectifier.motion_to_frame(step.travel.camera))
        return step._replace(hints=hints, travel=travel)

    def restore_estimate(self, found: Estimate, pair: FramePair) -> Estimate:
        """Convert the estimate of the pinhole's images to the frames of a pair."""
        if self.rectifier is None:
            return found
        fixed = mark_bars(pair.image1, pair.image2, self._fixed)
        return restore_estimate(self.rectifier, found, pair.image1, pair.image2, fixed)
