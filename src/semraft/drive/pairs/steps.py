"""The three steps of each pair of a sequence, which a stream and a job share.

`prepare` and `conclude` are cheap, keep state and see the pairs in order. `solve` does most of the work and
may run for several pairs at once, so `prepare` may be several pairs ahead of `conclude`.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain, takewhile

import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.drive.camera.follower import CameraFollower
from semraft.drive.camera.lenses import convert_state, restore_step
from semraft.drive.camera.state import Step
from semraft.drive.hints import Hints
from semraft.drive.imaging.levels import Levels
from semraft.drive.objects.facts import CameraFacts
from semraft.drive.objects.motions import ObjectMotion, describe_objects
from semraft.drive.objects.reading import Reading
from semraft.drive.objects.tracks import ObjectTracks, follow_objects
from semraft.drive.optics.frames import FrameShape, scale_camera
from semraft.drive.optics.pinhole import Pinhole
from semraft.drive.pairs.classes import ClassFollower
from semraft.drive.pairs.conditions import Conditions
from semraft.drive.pairs.known_drive import KnownDrive
from semraft.drive.pairs.labels import LabelFollower
from semraft.drive.pairs.speed_notice import SpeedNotice
from semraft.drive.pairs.tasks import Link, Rectified, StepsState, Task, TaskMemory
from semraft.drive.scene.picture.quality import measure_picture
from semraft.drive.scene.pipeline import precompute
from semraft.geometry.camera import Camera
from semraft.geometry.sizes import shrink
from semraft.geometry.types import Scene
from semraft.inference.decoder_objects import DecoderSource
from semraft.inference.network import HEAD_OUTPUTS, HeadOutput, carried_forward
from semraft.inference.objects import Instances, ObjectSource, Tracker, moving_regions
from semraft.inference.pair import estimate_pair
from semraft.inference.pair_inputs import PairInputs, Request, split_objects
from semraft.inference.segmentation import has_decoder
from semraft.inference.settings import Settings, working_size
from semraft.models.network import FlowNetwork
from semraft.ops.kernels.side_tasks import SideTask, count_spare_threads, joining_side_tasks
from semraft.sample import Estimate, Image, required
from semraft.system.notices import option, warn
from semraft.video.sequence.calibration.stated import state_camera
from semraft.video.sequence.options import StreamOptions

LARGE_PIXELS = 4_000_000
"""Frames with more pixels get a notice that names the option for the working size."""


class Steps:
    """Predicts the pairs of one input.

    Args:
        settings: The result of `options.resolve`.
        source: The source of each frame's objects.
        state: An earlier value of the attribute `state`, to continue from.
        outputs: The outputs of the network's heads that are needed.
    """

    def __init__(
        self,
        network: FlowNetwork,
        options: StreamOptions,
        settings: Settings,
        source: ObjectSource | None = None,
        state: StepsState | None = None,
        outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
    ) -> None:
        self.network = network
        self.options = options
        self.settings = settings
        state = state or StepsState()
        self.state = state
        """The state after the last pair that was concluded."""
        self.uses_sequence = settings.finish == "rigid" and not options.independent
        self._follower = CameraFollower(state=state.drive)
        self._next_name = state.next_name
        self._was_cut = state.was_cut
        self._labels = LabelFollower(source, options.independent, state)
        self._discovered = Tracker.from_state(state.discovered)
        self._last_link = Link().close(state.objects, state.handover)
        self.conditions = Conditions(settings.finish == "rigid" and options.camera is None, state.levels)
        self._is_warm = False
        self._speed_notice = SpeedNotice()
        self._pinhole: Pinhole | None = None
        self._pair_outputs = [name for name in outputs if name != "labels"]
        self._classes = None
        if "labels" in outputs and has_decoder(network):
            averages_classes = options.average_classes and not options.independent
            # The second network of a comparison gets the objects of the first one's decoder.
            gives_objects = isinstance(source, DecoderSource) and source.network is network
            self._classes = ClassFollower(network, settings, averages_classes, gives_objects, state.classes)
        if state.camera is not None:
            self.use_camera(state.camera)

    def use_camera(self, camera: Camera) -> None:
        """Take the following frames to come from this camera, which has their size."""
        assert camera.size is not None
        self._pinhole = Pinhole(camera, self.options.mask_for(camera.size))
        self._follower = CameraFollower.of(self._pinhole, self._follower.state, self.options.max_side)
        height, width = camera.size
        if height * width > LARGE_PIXELS and self.options.max_side is None:
            warn(
                f"frames of {width}x{height} pixels (width x height) take much time and memory: "
                f"{option('max_side')} sets a smaller working size, and the flow keeps the frames' size"
            )

    def change_lens(self, camera: Camera) -> None:
        """Continue with another lens distortion. The drive is converted, but depth and tracks start again."""
        old_pinhole = required(self._pinhole)
        self.use_camera(camera)
        new_pinhole = required(self._pinhole)
        if (state := self._follower.state) is not None:
            self._follower.state = convert_state(
                state, old_pinhole, new_pinhole, self._follower.working_size(new_pinhole.size)
            )
        self._was_cut = True

    def find_levels(self, pair: FramePair) -> Levels:
        """Return the levels of the next pair, without changing the state."""
        follows = self.uses_sequence and pair.name == self._next_name and not self._was_cut
        return self.conditions.find_levels(pair, follows)

    def pinhole_for(self, image: Image) -> Pinhole:
        """Return the pinhole of a frame. Another size gets the scaled camera, or else the stated one."""
        if self._pinhole is None or self._pinhole.camera.size != image.shape[:2]:
            shape = FrameShape.of(image)
            scaled_camera = None if self._pinhole is None else scale_camera(self._pinhole.camera, shape)
            self.use_camera(scaled_camera or state_camera(self.options, shape))
        return required(self._pinhole)

    def warm_up(
        self, pairs: Iterable[FramePair], first_image: Image, earlier: Iterable[FramePair] = ()
    ) -> None:
        """Start a sequence with what its first pairs show, and if they are few, the pairs before them."""
        pinhole = self.pinhole_for(first_image)
        same_size_pairs = takewhile(lambda pair: pair.image1.shape == first_image.shape, pairs)
        if (pair := next(same_size_pairs, None)) is None:
            self._follower.state = None
            return
        self._follower.levels = measure_picture(pair.image1, pair.image2)
        earlier_pairs = (pair for pair in earlier if pair.image1.shape == first_image.shape)
        later_pairs = chain([pair], same_size_pairs)
        self._follower.warm_up(
            map(pinhole.rectify_pair, later_pairs), map(pinhole.rectify_pair, earlier_pairs)
        )
        self._is_warm = True

    def forget_camera(self) -> None:
        """Forget what the pairs so far have shown about the camera."""
        self._follower.state = None

    def abandon_pair(self) -> None:
        """Treat a failed pair as a gap, so that the next pair neither waits for it nor builds on it."""
        self._next_name = None

    @contextmanager
    def precomputing(self, pair: FramePair, expects_road: bool) -> Iterator[None]:
        """Let a spare core begin the work of `solve` that does not depend on `prepare`."""
        if self.settings.finish != "rigid" or not count_spare_threads():
            yield
            return
        levels = self.find_levels(pair)
        pinhole_pair = self.pinhole_for(pair.image1).rectify_pair(pair, levels)
        size = working_size(pinhole_pair.image1.shape, self.settings)
        first, second = (shrink(image, size) for image in (pinhole_pair.image1, pinhole_pair.image2))
        needs_rough_flow = self.settings.short_pass or (self.settings.fast and expects_road)
        with joining_side_tasks():
            precomputation = SideTask(precompute, first, second, levels, needs_rough_flow)
            yield
            precomputation.result()

    def prepare(
        self,
        pair: FramePair,
        objects: Instances | None = None,
        is_single_pair: bool = False,
        is_stamped: bool = True,
    ) -> Task:
        """Learn from a pair's images, and find the objects of its first frame.

        Args:
            pair: The next pair. It continues the preceding pair if its `name` is that pair's `name2`.
            objects: The caller's detections in the first frame, which take the place of the source's.
            is_single_pair: The pair's sequence has no other pair.
            is_stamped: The pair's duration comes from the times of its frames. Otherwise a repeated frame is
                taken to be read twice, so that it takes none of the camera's time.
        """
        is_consecutive = pair.name == self._next_name
        if self.settings.finish == "rigid":
            self.conditions.levels = self.find_levels(pair)
        pinhole = self.pinhole_for(pair.image1)
        camera = pinhole.camera
        if is_single_pair or not self.uses_sequence:
            pinhole = self.conditions.find_pinhole(pair, pinhole)
        pinhole_pair = pinhole.rectify_pair(pair, self.conditions.levels or Levels())
        step = self._observe(pinhole_pair, pinhole, is_consecutive, is_single_pair, is_stamped)
        frame_step = restore_step(pinhole, step)
        facts = _camera_facts(pinhole, pinhole_pair, step)
        frame_facts = facts._replace(
            travel=frame_step.travel, intrinsics=pinhole.camera.intrinsics, fixed=frame_step.hints.fixed
        )
        classes = None if self._classes is None else self._classes.prepare(pair, is_consecutive, step.is_cut)
        if not is_consecutive:
            self._labels.tracker.reset()
        objects = self._labels.find(pair, objects, frame_facts.outlook, classes)
        pinhole_objects = None if objects is None else pinhole.rectify_objects(objects)
        if step.is_cut:
            self._labels.tracker.reset()
        settings = self.settings
        if is_consecutive and not self._was_cut and self.state.start is not None:
            settings = replace(settings, start=self.state.start)

        follows = is_consecutive and not (step.is_cut or self._was_cut)
        if not follows:
            self._labels.tracks = {}
        memory = TaskMemory(
            self._last_link if follows and self.uses_sequence else Link().close(), pinhole_objects
        )
        _, hints = split_objects(pinhole_objects, step.hints)
        readings: list[Reading] = []
        if self.uses_sequence and not (is_single_pair or step.is_cut):
            hints = replace(hints, memory=None if step.is_repeated else memory)
            if pinhole_objects is not None:
                readings = self._labels.follow(pinhole_pair, pinhole_objects, facts, camera)
                bodies = tuple(reading.expected_body for reading in readings)
                hints = replace(
                    hints, bodies=bodies, incomplete=self._labels.find_incomplete(pinhole_objects)
                )

        self._last_link = memory.outgoing
        self._next_name = pair.name2
        self._was_cut = step.is_cut
        state = StepsState(
            pair.name2,
            step.is_cut,
            self._follower.state,
            self._labels.tracker.state(),
            labeled_tracks=self._labels.tracks,
            camera=camera,
            levels=self.conditions.levels,
            key_frames=self._labels.key_frames,
        )
        rectified = Rectified(pinhole, pinhole_pair, step._replace(hints=hints), pinhole_objects)
        return Task(pair, frame_step, follows, settings, objects, readings, memory, state, rectified, classes)

    def _observe(
        self, pair: FramePair, pinhole: Pinhole, follows: bool, is_single_pair: bool, is_stamped: bool
    ) -> Step:
        follows |= self._is_warm
        self._is_warm = False
        if is_single_pair or not self.uses_sequence:
            return Step(pinhole.hints, is_scene_change(pair.image1, pair.image2, pinhole.hints.fixed))
        previous_state = self._follower.state
        self._follower.levels = required(self.conditions.levels)
        step = self._follower.observe(pair.image1, pair.image2, follows, pair.duration_s)
        if step.is_repeated and not is_stamped:
            self._follower.state = previous_state
        self._speed_notice.observe(pair.name, step, self._follower.levels)
        return step._replace(travel=replace(step.travel, scale_std=pinhole.camera.scale_std))

    def solve(self, task: Task, keeps_all: bool = False, backward: bool = False) -> Estimate:
        """Predict a pair. This waits for the preceding task, which must have been started before."""
        try:
            pinhole = task.rectified.pinhole
            hints = Hints(fixed=pinhole.fixed, levels=task.state.levels)
            inputs = PairInputs(task.pair.image1, task.pair.image2, hints=hints)
            request = Request("all" if keeps_all else "last", backward, outputs=self._pair_outputs)
            drive = KnownDrive(task, self._labels.read_second(task) if backward else None)
            estimate = estimate_pair(self.network, inputs, task.settings, request, pinhole, drive)
            return estimate if task.classes is None else required(self._classes).solve(task.classes, estimate)
        finally:
            task.release()

    def conclude(self, task: Task, estimate: Estimate, regions: Instances | None) -> list[ObjectMotion]:
        """Advance `state`. Given the result of `find_moving_regions`, return the motions of all objects."""
        motions: list[ObjectMotion] = []
        tracks = self.state.discovered_tracks if task.follows and self.uses_sequence else {}
        if not task.follows:
            self._discovered.reset()
        if regions is not None and estimate.scene is not None and not task.step.is_cut:
            motions, tracks = self._describe_motions(task, estimate.scene, regions, tracks)
        start = None
        if self.options.start == "previous" and not task.step.is_cut:
            start = carried_forward(estimate.flows[-1])
        self.state = replace(
            task.state,
            discovered=self._discovered.state(),
            discovered_tracks=tracks,
            handover=task.memory.outgoing.handover.result(),
            objects=task.memory.outgoing.objects.result(),
            start=start,
            classes=None if task.classes is None else task.classes.second.result(),
        )
        return motions

    @joining_side_tasks()
    def _describe_motions(
        self, task: Task, scene: Scene, regions: Instances, tracks: ObjectTracks
    ) -> tuple[list[ObjectMotion], ObjectTracks]:
        """Return the motions of the labeled objects and of the regions, and the regions' next tracks."""
        pinhole, pair, step, objects = task.rectified
        images = pair.image1, pair.image2
        facts = _camera_facts(pinhole, pair, step)
        if facts.travel.camera is None and scene.camera is not None:
            facts = facts._replace(travel=replace(facts.travel, camera=pinhole.rectify_motion(scene.camera)))
        readings = task.readings
        if objects is not None and objects.count and not readings:
            readings, _ = follow_objects({}, objects, images, facts, pinhole.rectify_flow(scene.flow))
        labeled_motions = (
            [] if task.objects is None else describe_objects(task.objects, readings, scene, facts)
        )
        if step.is_repeated:
            return labeled_motions, tracks

        resize_task = SideTask(getattr, scene, "static_flow") if regions.count else None  # It is deferred.
        previous_scene = self.state.handover.scene if self._discovered.tracks else None
        previous_flow = (
            None if previous_scene is None else pinhole.restore_flow(previous_scene.flow, scene.flow.shape)
        )
        if task.objects is not None:  # Labels from an earlier job's table have the ids of discovered objects.
            self._discovered.next_id = max(self._discovered.next_id, max(task.objects.numbers, default=0) + 1)
        regions = self._discovered.update(task.pair.image1, regions, previous_flow)
        flow = pinhole.rectify_flow(scene.flow) if regions.count else None
        readings, tracks = follow_objects(
            tracks, pinhole.rectify_objects(regions), images, facts, flow, is_labeled=False
        )
        if resize_task is not None:
            resize_task.result()
        return labeled_motions + describe_objects(regions, readings, scene, facts, is_labeled=False), tracks


def _camera_facts(pinhole: Pinhole, pair: FramePair, step: Step) -> CameraFacts:
    road = step.hints.road
    return CameraFacts(
        travel=replace(step.travel, duration_s=step.travel.duration_s or pair.duration_s),
        intrinsics=required(pinhole.hints.intrinsics),
        down=None if road is None or not road.plane.any() else road.plane / np.linalg.norm(road.plane),
        height_m=pinhole.camera.height_m,
        is_height_stated=pinhole.camera.height_certainty.source != "assumed",
        fixed=step.hints.fixed,
        is_repeated=step.is_repeated,
        frame_s=pair.duration_s,
    )


def find_moving_regions(task: Task, estimate: Estimate) -> Instances | None:
    """Return the moving regions that no label covers. Like `solve`, this may run in any thread."""
    return None if estimate.scene is None else moving_regions(estimate.scene.moving, task.objects)
