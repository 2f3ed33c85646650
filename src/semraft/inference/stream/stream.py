"""The flow of a live camera or of any other source of frames, one frame at a time."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import replace
from functools import partial
from typing import Any, Literal, NamedTuple, Unpack

import numpy as np
from torch import nn

from semraft.config.data import IdTable
from semraft.config.label_models import ObjectOptions, warn_of_unused
from semraft.data.frames import FramePair
from semraft.data.objects.conversion import AnyObjects, to_instances
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.inference.arguments import FlowArguments, read_arguments
from semraft.inference.conversions import AnyImage, to_images
from semraft.inference.estimator.inputs import DrivePair
from semraft.inference.estimator.observation import change_lens, follow_levels
from semraft.inference.estimator.state import State
from semraft.inference.estimator.step import StepResult, step
from semraft.inference.lens.bending import describe_distortion
from semraft.inference.lens.calibration.stated import describe_missing_distances, describe_unknown_scale
from semraft.inference.lens.live_lens import LiveLens
from semraft.inference.network_objects import open_network_objects
from semraft.inference.stream.clock import Clock, to_stamp
from semraft.inference.stream.feed import Feed
from semraft.inference.stream.options import StreamOptions
from semraft.inference.stream.result import ResultBuilder, StreamResult
from semraft.models.custom import as_network
from semraft.models.running.network import naming_max_side
from semraft.models.running.settings import Finish
from semraft.sample import Image
from semraft.sample.geometry.camera import Camera
from semraft.sample.instances import Instances
from semraft.system.notices import inform, warn


class _Frame(NamedTuple):
    image: Image
    objects: Instances | None
    time_s: float | None


class Stream:
    """Predicts the flow between consecutive frames from past frames only, in constant memory.

    The stream learns from its frames what is fixed to the camera and how the road moves, so its results
    improve during the first second of a drive. It can be pickled only before its first frame.

    Args:
        model: A network, as for `predict`.
        objects: "detect" to label the frames with a pretrained model, "decoder" to use the network's
            decoder, or a function that takes a frame and returns its objects in any form that `push` takes.
        finish: The post-processing, as for `predict`. Default: "rigid", which the scene and objects need.
        object_options: The options of "detect" and "decoder".
        label_table: The table of a segmenter's class maps or scores, as for `refine_flow`. By default the
            stream keeps the table of the first frame in which it recognizes one.
        **arguments: The `CameraArguments` and the `FlowArguments`, such as `camera` and `fast`. Results in
            meters need a lens and a height, because a stream measures only the lens distortion.
            `frames_per_s` applies if `push` gets no `time_s`, and OpenCV's 0 and -1 mean that it is not
            known. A repeated frame then takes no time, so a file whose rate was raised by repeating frames
            needs `time_s`.

    Raises:
        ValueError: An option is invalid.

    Examples:
        >>> sample = semraft.open_dataset("world", split="val", size=(96, 192))[0]
        >>> stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
        >>> stream.push(sample.image1, objects=sample.instances1) is None
        True
        >>> stream.push(sample.image2).flow.shape
        (96, 192, 2)
    """

    def __init__(
        self,
        model: nn.Module,
        objects: Literal["detect", "decoder"] | Callable[[Image], Any] | None = None,
        *,
        finish: Finish = "rigid",
        object_options: ObjectOptions = ObjectOptions(),
        label_table: IdTable | None = None,
        **arguments: Unpack[FlowArguments],
    ) -> None:
        self._detect = objects if callable(objects) else None
        uses_model = isinstance(objects, str) and objects in ("detect", "decoder")
        if objects is not None and self._detect is None and not uses_model:
            raise ValueError(
                'objects: expected "detect", "decoder" or a function. Pass detections to push(frame, objects)'
            )
        if arguments.get("frames_per_s") in (0, -1):
            arguments["frames_per_s"] = None
        options = StreamOptions(
            **read_arguments(arguments, FlowArguments), finish=finish, object_options=object_options
        )
        network = as_network(model)
        settings = options.resolve(network, "" if objects is None else "objects")
        self._table = KnownTable(label_table or options.object_options.label_table)
        object_source = None
        if isinstance(objects, str):
            object_source = open_network_objects(
                network, settings, objects, None, object_options, not options.independent
            )
            warn_of_unused(options.object_options, objects, is_tracked=not options.independent)
        elif replace(options.object_options, label_table=None) != ObjectOptions():
            warn('object_options has no effect unless objects is "detect" or "decoder"')
        self._open_feed = partial(Feed, network, options, settings, object_source, options.head_outputs)
        self._feed = self._open_feed()
        self._state = State()
        self._class_names = network.class_names
        self._frames = 0
        self._clock = Clock(options.frames_per_s)
        self._latest: _Frame | None = None
        self._results = ResultBuilder()
        self._lens: LiveLens | None = None

    def __getstate__(self) -> dict[str, Any]:
        """Leave out the feed of a new stream, which holds locks and has not learned anything."""
        return vars(self) if self._frames else vars(self) | {"_feed": None}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._feed = state["_feed"] or self._open_feed()

    @property
    def class_names(self) -> tuple[str, ...]:
        """The name of each id in `labels1` and `labels2`. It is empty if the network has no decoder."""
        return self._class_names

    def push(
        self, frame: AnyImage, objects: AnyObjects | None = None, *, time_s: float | None = None
    ) -> StreamResult | None:
        """Add a frame, and return the result for the preceding frame and this one.

        A pair that shows no rigid scene issues a `SemraftWarning`, unless the pair before it did.
        After an exception, the stream continues with the next frame. Its objects may then get new ids.

        Args:
            frame: An RGB image as for `predict`, or a gray or RGBA array. The stream keeps a copy.
            objects: The objects of this frame as masks, boxes or a detector's result, as for `predict`. They
                appear in the next result. Without them, the latest objects are carried along the flow.
            time_s: The time at which the frame was taken, in seconds on any clock. With it, frames may be
                dropped. If it goes back or stays the same, the pair lasts as long as the pairs before it,
                and after more than 2 s its duration is unknown. Each of these faults is reported once.

        Returns:
            None for the first frame, and for the first after `reset` or a change of the frame size.

        Raises:
            ValueError: An argument has a wrong type or size. The frame is then ignored.
        """
        time_s = to_stamp(time_s)
        image, *extra_images = map(np.array, to_images("frame", frame, self._feed.settings.max_side))
        if extra_images:
            raise ValueError(f"frame: expected one image, got a batch of {len(extra_images) + 1}")
        if objects is None and self._detect is not None:
            objects = self._detect(image.copy())  # A detector may draw on its image.
        if objects is not None and self._feed.settings.finish != "rigid":
            raise ValueError(f"objects requires finish 'rigid', but got {self._feed.settings.finish!r}")
        instances = None if objects is None else deepcopy(to_instances(objects, image.shape, self._table))
        if self._latest is not None and self._latest.image.shape != image.shape:
            self._forget_frames()
            warn(f"frame {self._frames} has another size than the frame before it: the stream starts again")
        camera = self._feed.pinhole_for(image).camera
        if not (self._frames or camera.has_scale) and self._feed.settings.finish == "rigid":
            report = inform if self._feed.options.camera_height is None else warn
            report(describe_unknown_scale(camera, other_remedy="pass the result of `calibrate` as camera"))
        elif not self._frames and camera.has_only_known_speed:
            inform(describe_missing_distances(camera))
        previous_frame = self._latest
        self._latest = _Frame(image, instances, time_s)
        frame_number = self._frames - 1
        self._frames = self._frames + 1
        if previous_frame is None:
            return None
        with naming_max_side(self._feed.network):
            return self._predict(frame_number, previous_frame, self._latest)

    def _predict(self, frame_number: int, first: _Frame, second: _Frame) -> StreamResult:
        duration_s, is_stamped = self._clock.measure(first.time_s, second.time_s)
        name, name2 = str(frame_number), str(frame_number + 1)
        frames = FramePair(name, first.image, second.image, name2, frame_number, first.time_s, duration_s)
        feed = self._feed
        self._update_lens(feed.to_drive_pair(frames))
        pair = feed.to_drive_pair(frames)._replace(is_stamped=is_stamped)
        fed = feed.open_pair(self._state.observer, pair, frames, (), first.objects)
        # A pair that fails leaves the state as it was, so the next pair follows a gap.
        (seen, estimate, motions), state = step(self._state, pair, feed.flow_source(fed), fed.find_labels)
        estimate = feed.add_classes(fed, seen, estimate)
        feed.labels.carry(seen)
        feed.note_flow(estimate)
        self._state = state
        if seen.motion.is_cut and self._lens is not None:
            self._lens.restart()
        # The warnings come last, because a caller may have turned them into errors.
        feed.note_observation(seen)
        wants_seconds = first.time_s is not None or seen.pinhole.camera.has_scale
        if wants_seconds and not (is_stamped or seen.motion.is_repeated) and pair.has_geometry:
            self._clock.explain(first.time_s, second.time_s, duration_s)
        return self._results.build(frame_number, StepResult(seen, estimate, motions))

    def _update_lens(self, pair: DrivePair) -> None:
        """Measure the distortion of an unknown lens, and rectify the frames once it is clear."""
        if self._lens is None and not pair.is_alone and self._feed.may_measure_distortion:
            self._lens = LiveLens(pair.pinhole.camera, pair.pinhole.hints.fixed)
        if self._lens is None:
            return
        levels = follow_levels(self._state.observer, pair)
        if camera := self._lens.observe(pair.frames.image1, pair.frames.image2, levels):
            self._change_lens(camera)
            lens_description = "without distortion" if camera.is_pinhole else describe_distortion(camera)
            inform(f"camera since frame {pair.frames.name}, {lens_description}")

    def _change_lens(self, camera: Camera) -> None:
        feed = self._feed
        old_pinhole = feed.pinhole
        feed.use_camera(camera)
        observer = change_lens(self._state.observer, old_pinhole, feed.pinhole, feed.settings.max_side)
        self._state = replace(self._state, observer=observer)

    def reset(self) -> None:
        """Forget the past frames and a recognized label table, as for another camera.

        Frame numbers and object ids go on counting.
        """
        self._table = KnownTable(self._table.stated)
        self._forget_frames()

    def _forget_frames(self) -> None:
        self._latest = None
        self._state = replace(self._state, observer=replace(self._state.observer, camera=None))
        lens, self._lens = self._lens, None
        if lens is not None and lens.candidate:
            self._change_lens(lens.assumed)
