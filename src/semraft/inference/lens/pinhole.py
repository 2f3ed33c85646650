"""A pair as a pinhole would have seen it, which all geometry assumes, and the way back to the frames."""

from dataclasses import replace

import numpy as np

from semraft.data.frames import FramePair
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.picture.quality import denoise_pair, measure_picture
from semraft.inference.lens.bending import examine_pair, with_bending
from semraft.inference.lens.flow_conversion import Field
from semraft.inference.lens.rectification import Rectifier
from semraft.sample import Image, Mask, required
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.derived import enable_cache
from semraft.sample.geometry.sizes import resize_mask, scale_vectors, scaling
from semraft.sample.instances import Instances


class Pinhole:
    """Converts between the frames of a camera and its pinhole. Without distortion, nothing changes.

    Args:
        fixed: The pixels of the frames that the user has marked as fixed to the camera.
        max_pixels: Larger frames with a distortion are reduced to this size before they are rectified.

    Attributes:
        size: The height and width of the pinhole's images.
        hints: The matrix K of the pinhole, and its pixels that show nothing of the scene.
    """

    def __init__(self, camera: Camera, fixed: Mask | None = None, max_pixels: float = np.inf) -> None:
        self.camera = camera
        self.fixed = fixed
        self.rectifier = None if camera.is_pinhole else Rectifier(camera, max_pixels)
        self.size = required(camera.size) if self.rectifier is None else self.rectifier.size
        self.hints = Hints(intrinsics=camera.intrinsics, fixed=fixed)
        if self.rectifier is not None:
            self.hints = self.rectifier.complete_hints(Hints(), fixed)
        self._resized: dict[tuple[int, ...], Pinhole] = {}

    def resized(self, size: tuple[int, ...]) -> Pinhole:
        """Return the pinhole of the same camera, for frames of another height and width."""
        if size != self.camera.size and size not in self._resized:
            camera = self.camera.warped(scaling(required(self.camera.size), size), size)
            self._resized[size] = Pinhole(
                camera, None if self.fixed is None else resize_mask(self.fixed, size)
            )
        return self._resized.get(size, self)

    def rectify_pair(self, pair: FramePair, levels: Levels | None = None) -> FramePair:
        """Return the pair with the pinhole's images, without their noise. By default, that is measured."""
        enable_cache(pair.image1, pair.image2)
        image1, image2 = denoise_pair(
            pair.image1, pair.image2, levels or measure_picture(pair.image1, pair.image2)
        )
        if self.rectifier is not None:
            image1, image2 = map(self.rectifier.image_to_pinhole, (image1, image2))
        return pair if image1 is pair.image1 else replace(pair, image1=image1, image2=image2)

    def rectify_objects(self, objects: Instances) -> Instances:
        """Return the objects in the pinhole's image. An object beyond it keeps one pixel at the border."""
        if self.rectifier is None:
            return objects
        if not objects.count:
            return replace(objects, ids=np.zeros(self.size, objects.ids.dtype))
        ids = self.rectifier.labels_to_pinhole(objects.ids)
        ids[self.rectifier.unseen] = 0
        is_lost = np.bincount(ids[ids > 0], minlength=objects.count + 1)[1:] == 0
        for at in np.flatnonzero(is_lost):
            left, top, right, bottom = objects.boxes[at].tolist()
            x, y = self.rectifier.point_to_pinhole((left + right) // 2, (top + bottom) // 2)
            free = np.flatnonzero(ids[:, x] == 0)
            ids[free[np.abs(free - y).argmin()] if len(free) else y, x] = at + 1
        return replace(objects, ids=ids)

    def rectify_flow(self, flow: Field, max_pixels: float = np.inf) -> Field:
        """Convert a flow of the frames, on a grid of at most `max_pixels`."""
        return flow if self.rectifier is None else self.rectifier.flow_to_pinhole(flow, max_pixels)

    def restore_flow(self, flow: Field, size: tuple[int, ...]) -> Field:
        """Convert a flow of the pinhole, which may be reduced, to the vectors of frames of this size."""
        if self.rectifier is not None:
            return self.rectifier.flow_to_frame(scale_vectors(flow, self.rectifier.size))
        return flow if flow.shape[:2] == size[:2] else flow * np.float32(size[1] / flow.shape[1])


def measure_pinhole(
    assumed: Camera, image1: Image, image2: Image, fixed: Mask | None, levels: Levels
) -> Pinhole | None:
    """Return the pinhole of the lens that a pair clearly shows, or None if it seems straight."""
    candidate = examine_pair(assumed, image1, image2, fixed, levels).choose()
    return Pinhole(with_bending(assumed, candidate), fixed) if candidate else None
