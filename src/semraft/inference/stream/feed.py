"""The inputs that each pair of a stream or of a job gives to the estimator."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import numpy as np

from semraft.data.cameras.frames import FrameShape, scale_camera
from semraft.data.frames import FramePair
from semraft.inference.estimator.inputs import DrivePair
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.state import Observer
from semraft.inference.estimator.step import FlowSource, LabelSource
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.lens.bending import describe_distortion, is_distortion_unknown
from semraft.inference.lens.calibration.stated import state_camera
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.objects.sources import ObjectSource
from semraft.inference.objects.traffic import KeyFrames
from semraft.inference.pair.input_flows import predict_input_flows
from semraft.inference.pair.pair_inputs import Request
from semraft.inference.stream.classes import ClassFollower, ClassTask, FrameClasses
from semraft.inference.stream.labels import LabelFollower
from semraft.inference.stream.options import StreamOptions
from semraft.inference.stream.speed_notice import SpeedNotice
from semraft.models.network import FlowNetwork
from semraft.models.running.network import HEAD_OUTPUTS, HeadOutput, carried_forward
from semraft.models.running.segmentation import has_decoder, has_occlusion_head
from semraft.models.running.settings import Settings
from semraft.sample import Estimate, Image, required
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.derived import enable_cache
from semraft.sample.geometry.sizes import reduced_size, scaling, shrink
from semraft.sample.geometry.types import SceneOptions
from semraft.sample.instances import Instances
from semraft.system.notices import inform


@dataclass(frozen=True)
class FeedState:
    """What a feed needs to continue after a pair."""

    camera: Camera | None = None
    labeled: dict[str, np.ndarray] = field(default_factory=Tracker().state)
    key_frames: KeyFrames = field(default_factory=KeyFrames)
    classes: FrameClasses | None = None
    start: np.ndarray | None = None
    """The warm start of the next pair."""


class FedPair(NamedTuple):
    """The inputs of one pair."""

    pair: DrivePair
    find_labels: LabelSource
    settings: Settings
    classes: ClassTask | None


class Feed:
    """Gives the pairs of one input their camera, their labels and their network's flow.

    For each pair, call `open_pair`, `labels.carry`, `add_classes` and `note_flow` in this order.

    Args:
        settings: The result of `options.resolve`.
        source: The source of each frame's objects.
        outputs: The outputs of the network's heads that are needed.
        backward: Also predict the flow from image 2 to image 1.
    """

    def __init__(
        self,
        network: FlowNetwork,
        options: StreamOptions,
        settings: Settings,
        source: ObjectSource | None = None,
        outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
        backward: bool = False,
        state: FeedState = FeedState(),
    ) -> None:
        self.network = network
        self.options = options
        self.settings = settings
        self.is_drive = settings.finish == "rigid" and not options.independent
        self.labels = LabelFollower(
            source, options.independent, backward, state.labeled, state.key_frames, options.fast
        )
        self.start = state.start
        self._request = Request(backward=backward, outputs=outputs).without_labels()
        # The backward flow and the network's occlusion cannot be carried.
        needs_network = "occlusion" in outputs and has_occlusion_head(network)
        self._may_carry = options.may_carry and not backward and not needs_network
        self._speed_notice = SpeedNotice()
        self._has_reported_lens = False
        self._pinhole: Pinhole | None = None
        self._classes = None
        if "labels" in outputs and has_decoder(network):
            averages_classes = options.average_classes and not options.independent
            # The second network of a comparison gets the objects of the first one's decoder.
            gives_objects = isinstance(source, DecoderSource) and source.network is network
            self._classes = ClassFollower(network, settings, averages_classes, gives_objects, state.classes)
        self._needs_large_flow = (
            options.needs_large_flow or self._classes is not None or options.start == "previous"
        )
        self._max_pixels = np.inf if self._needs_large_flow or needs_network else options.max_matched_pixels
        if state.camera is not None:
            self.use_camera(state.camera)

    @property
    def pinhole(self) -> Pinhole:
        """The pinhole of the latest frame."""
        return required(self._pinhole)

    def use_camera(self, camera: Camera) -> None:
        """Take the following frames to come from this camera, which has their size."""
        assert camera.size is not None
        if (size := reduced_size(camera.size, self._max_pixels)) != camera.size:
            camera = camera.warped(scaling(camera.size, size), size)
        # Only a network would see more detail than is matched.
        max_pixels = self.options.max_matched_pixels if self.is_drive and self.settings.fast else np.inf
        self._pinhole = Pinhole(camera, self.options.mask_for(size), max_pixels)

    def reduce(self, frames: FramePair) -> FramePair:
        """Reduce frames whose results are only drawn to the size at which they are matched."""
        if (size := reduced_size(frames.image1.shape, self._max_pixels)) == frames.image1.shape[:2]:
            return frames
        enable_cache(frames.image1, frames.image2)
        return replace(frames, image1=shrink(frames.image1, size), image2=shrink(frames.image2, size))

    def pinhole_for(self, image: Image) -> Pinhole:
        """Return the pinhole of a frame. Another size gets the scaled camera, or else the stated one."""
        if self._pinhole is None or self._pinhole.camera.size != reduced_size(image.shape, self._max_pixels):
            shape = FrameShape.of(image)
            scaled_camera = None if self._pinhole is None else scale_camera(self._pinhole.camera, shape)
            self.use_camera(scaled_camera or state_camera(self.options, shape))
        return self.pinhole

    @property
    def may_measure_distortion(self) -> bool:
        """Whether the camera's distortion is needed, and has been neither stated nor measured."""
        is_needed = self.settings.finish == "rigid" and self.options.camera is None
        return is_needed and is_distortion_unknown(self.pinhole.camera)

    def to_drive_pair(self, frames: FramePair, is_single_pair: bool = False) -> DrivePair:
        """Combine two frames with their camera and the options. A single pair has no neighbors."""
        pinhole = self.pinhole_for(frames.image1)
        is_alone = is_single_pair or not self.is_drive
        options = SceneOptions(car_shape=self.settings.car_shape)
        reduced = self.reduce(frames)
        return DrivePair(
            reduced,
            pinhole,
            options if is_alone else replace(options, max_pixels=self.options.max_matched_pixels),
            self.settings.max_side,
            is_alone=is_alone,
            measures_lens=is_alone and self.may_measure_distortion,
            has_geometry=self.settings.finish == "rigid",
            may_be_carried=self._may_carry,
            needs_large_flow=self._needs_large_flow,
            originals=None if reduced is frames else (frames.image1, frames.image2),
        )

    def open_pair(
        self,
        observer: Observer,
        pair: DrivePair,
        frames: FramePair,
        upcoming: Sequence[Observation] = (),
        detections: Instances | None = None,
    ) -> FedPair:
        """Begin the pair that follows a state. The caller's `detections` take the place of the source's."""
        is_consecutive = frames.name == observer.next_name
        if not is_consecutive:
            self.labels.tracker.reset()
        classes = None if self._classes is None else self._classes.prepare(frames, is_consecutive)
        settings = self.settings
        if self.start is not None and observer.leads_to(frames.name):
            settings = replace(settings, start=self.start)
        find_labels = partial(self.labels.find, frames, pair.tracked_image, detections, classes, upcoming)
        return FedPair(pair, find_labels, settings, classes)

    def flow_source(self, fed: FedPair) -> FlowSource:
        """Return the source of a pair's input flows, which any thread may read."""
        return partial(predict_input_flows, self.network, fed.settings, self._request)

    def note_observation(self, seen: Observation) -> None:
        """Tell the user what a pair shows about the camera."""
        name = seen.pair.frames.name
        if seen.pinhole is not seen.pair.pinhole and not self._has_reported_lens:
            self._has_reported_lens = True
            inform(f"camera of pair {name}, {describe_distortion(seen.pinhole.camera)}")
        if not seen.pair.is_alone:
            self._speed_notice.observe(name, seen.motion, seen.levels)

    def add_classes(self, fed: FedPair, seen: Observation, estimate: Estimate) -> Estimate:
        """Add the decoder's classes to a pair's estimate. Any thread may, after the preceding pair's call."""
        if self._classes is None or fed.classes is None:
            return estimate
        return self._classes.solve(fed.classes, estimate, seen.motion.is_cut)

    def note_flow(self, estimate: Estimate) -> None:
        """Keep a pair's flow if the next pair starts from it."""
        if self.options.start == "previous":
            self.start = carried_forward(estimate.flows[-1])
