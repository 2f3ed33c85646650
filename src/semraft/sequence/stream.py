"""The flow of a live camera or of any other source of frames, one frame at a time."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

import numpy as np
from torch import nn

from semraft.data.frames import FramePair
from semraft.drive.motions import ObjectMotion
from semraft.geometry.types import Scene
from semraft.inference.conversions import AnyImage, FlowArray, to_images
from semraft.inference.settings import Finish, NamedStart
from semraft.models.custom import as_network
from semraft.models.network import reference_tensor
from semraft.notices import warn
from semraft.objects import AnyObjects, Instances, ObjectOptions, open_objects, to_instances
from semraft.sample import Image
from semraft.sequence.options import PathName, StreamOptions, read_fixed_mask
from semraft.sequence.steps import Steps, discover


@dataclass(frozen=True, kw_only=True, eq=False)
class StreamResult:
    """The result for the two latest frames. Arrays and boxes are on the grid of the earlier frame."""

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


class Stream:
    """Predicts the flow between consecutive frames from past frames only, in constant memory.

    The stream learns from its frames what is fixed to the camera and how the road moves, so its results
    improve during the first second of a drive.

    Args:
        model: A network, as for `predict`.
        objects: "detect" to label the frames with a pretrained model, or a function that takes a frame and
            returns its objects in any form that `push` takes.
        fast: Use the fast pipeline, as for `predict`.
        frames_per_s: The frame rate, for the time to collision in seconds.
        mask: An image file or an array (H, W) that is bright on the parts that are fixed to the camera.
        intrinsics: The camera's matrix K (3, 3) in pixels, if it is known.
        independent: Solve each pair alone, as `predict` does.
        max_side: The working size, as for `predict`.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: The precision of the network. Default: the value stored with the weights.
        start: The initial flow as for `predict`, or "previous" for the flow of the preceding pair.
        finish: The post-processing, as for `predict`. Default: "rigid", which the scene and objects need.
        object_options: The options of "detect".

    Raises:
        ValueError: An option is invalid.

    Examples:
        >>> sample = semraft.open_dataset("world", split="val", size=(96, 192))[0]
        >>> stream = semraft.Stream(semraft.load(), fast=True)
        >>> stream.push(sample.image1, objects=sample.instances1) is None
        True
        >>> stream.push(sample.image2).flow.shape
        (96, 192, 2)
    """

    def __init__(
        self,
        model: nn.Module,
        objects: Literal["detect"] | Callable[[Image], Any] | None = None,
        *,
        fast: bool = False,
        frames_per_s: float | None = None,
        mask: PathName | np.ndarray | None = None,
        intrinsics: np.ndarray | None = None,
        independent: bool = False,
        max_side: int | None = None,
        num_updates: int | None = None,
        precision: str = "as-validated",
        start: NamedStart | Literal["previous"] = "as-validated",
        finish: Finish = "rigid",
        object_options: ObjectOptions = ObjectOptions(),
    ) -> None:
        self._detect = objects if callable(objects) else None
        if not (objects is None or self._detect or (isinstance(objects, str) and objects == "detect")):
            raise ValueError(
                'objects: expected "detect" or a function. Pass detections to push(frame, objects)'
            )
        options = StreamOptions(
            num_updates=num_updates,
            precision=precision,
            start=start,
            finish=finish,
            fast=fast,
            max_side=max_side,
            independent=independent,
            mask=read_fixed_mask(mask),
            intrinsics=intrinsics,
            frames_per_s=frames_per_s,
        )
        network = as_network(model)
        settings = options.resolve(network, "" if objects is None else "objects")
        device = reference_tensor(network).device
        source = open_objects("detect", None, object_options, device) if objects == "detect" else None
        self._steps = Steps(network, options, settings, source)
        self._frames = 0
        self._latest: tuple[Image, Instances | None] | None = None
        self._was_rejected = False

    def push(self, frame: AnyImage, objects: AnyObjects | None = None) -> StreamResult | None:
        """Add a frame, and return the result for the preceding frame and this one.

        A pair that shows no rigid scene issues a `SemraftWarning`, unless the pair before it did.

        Args:
            frame: An RGB image, as for `predict`. The stream keeps a copy.
            objects: The objects of this frame as masks, boxes or a detector's result, as for `predict`. They
                appear in the next result. Without them, the latest objects are carried along the flow.

        Returns:
            None for the first frame, and for the first after `reset` or a change of the frame size.

        Raises:
            ValueError: The frame or the objects have a wrong type or size. The frame is then ignored.
        """
        image, *others = (np.array(one) for one in to_images("frame", frame))
        if others:
            raise ValueError(f"frame: expected one image, got a batch of {len(others) + 1}")
        if objects is None and self._detect is not None:
            objects = self._detect(image)
        if objects is not None and self._steps.settings.finish != "rigid":
            raise ValueError(f"objects requires finish 'rigid', but got {self._steps.settings.finish!r}")
        instances = None if objects is None else to_instances(objects, image.shape)
        if self._latest is not None and self._latest[0].shape != image.shape:
            warn(f"frame {self._frames} has another size than the frame before it: the stream starts again")
            self.reset()
        self._steps.hints_for(image.shape)
        before, self._latest = self._latest, (image, instances)
        number, self._frames = self._frames - 1, self._frames + 1
        if before is None:
            return None
        task = self._steps.prepare(
            FramePair(str(number), before[0], image, str(number + 1), number), before[1]
        )
        found = self._steps.solve(task)
        motions = self._steps.conclude(task, found, discover(task, found), self._steps.options.frames_per_s)
        scene = found.scene
        was_rejected, self._was_rejected = self._was_rejected, scene is not None and scene.is_rejected
        if scene is not None and scene.is_rejected and not was_rejected:
            warn(f"frames {number} and {number + 1} are not refined by the geometry: {scene.reason}")
        flow = found.flows[-1].copy().view(FlowArray)
        return StreamResult(frame=number, flow=flow, scene=scene, objects=motions, is_cut=task.step.is_cut)

    def reset(self) -> None:
        """Forget the past frames, as for another camera. Frame numbers and object ids go on counting."""
        self._latest, self._steps.drive_state = None, None
