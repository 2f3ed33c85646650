"""The three steps of each pair of a sequence, which a stream and a job share.

`prepare` and `conclude` are cheap, keep state and see the pairs in order. `solve` does most of the work and
may run for several pairs at once, so `prepare` may be several pairs ahead of `conclude`.
"""

from collections.abc import Iterable
from concurrent.futures import Future
from dataclasses import dataclass, field, replace

import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.drive.camera.agreement import adopt_travel
from semraft.drive.camera.depth import KnownDepth, use_known_depth
from semraft.drive.camera.follower import CameraFollower, warm_up
from semraft.drive.camera.state import DriveState, Step
from semraft.drive.objects.labels import mark_moving, useful_labels
from semraft.drive.objects.motions import ObjectMotion, describe_objects
from semraft.drive.objects.persistence import confirm_moving
from semraft.drive.objects.tracks import CameraFacts, ObjectTracks, Reading, follow_objects
from semraft.geometry.derived import share
from semraft.geometry.lens import centered_intrinsics
from semraft.geometry.sizes import resize_mask, shrink
from semraft.geometry.types import Hints, Scene
from semraft.inference.api import to_hints
from semraft.inference.finishing import Keep, estimate_pair, to_full_size, with_scene, working_size
from semraft.inference.network import carried_forward
from semraft.inference.settings import Settings
from semraft.models.network import FlowNetwork
from semraft.notices import option, warn
from semraft.objects import FIRST_DISCOVERED_ID, Instances, ObjectSource, Tracker, moving_regions
from semraft.sample import Estimate, Image, Mask
from semraft.scene.bars import find_picture
from semraft.sequence.options import StreamOptions

LARGE_PIXELS = 4_000_000
"""Frames with more pixels get a notice that names the option for the working size."""


@dataclass(frozen=True)
class Handover:
    """What `solve` passes from one pair to the next."""

    scene: Scene | None = None
    """The scene before `confirm_moving`."""
    depth: KnownDepth | None = None


@dataclass(frozen=True)
class StepsState:
    """What the pairs up to one pair leave for the next. No part of it is changed in place."""

    next_name: str | None = None
    was_cut: bool = False
    drive: DriveState | None = None
    labeled: dict[str, np.ndarray] = field(default_factory=Tracker().state)
    discovered: dict[str, np.ndarray] = field(default_factory=Tracker(FIRST_DISCOVERED_ID).state)
    labeled_tracks: ObjectTracks = field(default_factory=dict)
    discovered_tracks: ObjectTracks = field(default_factory=dict)
    handover: Handover = Handover()
    start: np.ndarray | None = None
    """The warm start of the next pair."""


@dataclass(frozen=True)
class Task:
    """A pair with everything that `solve` needs."""

    pair: FramePair
    step: Step
    follows: bool
    """Whether the pair continues the preceding pair, without a gap or a cut."""
    is_drive: bool
    """Whether the pair is part of a drive, and is neither a cut nor solved alone."""
    settings: Settings
    objects: Instances | None
    readings: list[Reading]
    """What the tracks tell about `objects`. It is empty for a pair that is solved alone."""
    preceding: Future[Handover] | None
    handover: Future[Handover]
    """`solve` sets this to the `preceding` of the next task."""
    state: StepsState
    """The state after `prepare`, which `conclude` completes."""


class Steps:
    """Predicts the pairs of one input.

    Args:
        settings: The result of `options.resolve`.
        source: The source of each frame's objects.
        state: An earlier value of the attribute `state`, to continue from.
    """

    def __init__(
        self,
        network: FlowNetwork,
        options: StreamOptions,
        settings: Settings,
        source: ObjectSource | None = None,
        state: StepsState | None = None,
    ) -> None:
        self.network = network
        self.options = options
        self.settings = settings
        self.source = source
        state = state or StepsState()
        self.state = state
        """The state after the last pair that was concluded."""
        self.uses_sequence = settings.finish == "rigid" and not options.independent
        self._drive_state = state.drive
        self._next_name = state.next_name
        self._was_cut = state.was_cut
        self._labeled, self._discovered = map(Tracker.from_state, (state.labeled, state.discovered))
        self._tracks = state.labeled_tracks
        self._last: Future[Handover] = Future()
        self._last.set_result(state.handover)
        self._size: tuple[int, ...] = ()
        self._hints = Hints()
        self._is_warm = False

    def hints_for(self, size: tuple[int, ...]) -> Hints:
        """Return what the user has stated about frames of this height and width."""
        if size[:2] != self._size:
            fixed = None if self.options.mask is None else _fit_mask(self.options.mask, size)
            self._hints = to_hints(self.options.intrinsics_for(size), fixed, size)
            self._size = size[:2]
            if size[0] * size[1] > LARGE_PIXELS and self.options.max_side is None:
                warn(
                    f"frames of {size[1]}x{size[0]} pixels (width x height) take much time and memory: "
                    f"{option('max_side')} sets a smaller working size, and the flow keeps the frames' size"
                )
        return self._hints

    def warm_up(self, pairs: Iterable[FramePair], size: tuple[int, ...]) -> None:
        """Start a new sequence with what its first pairs show, which `prepare` then gets again."""
        hints = self.hints_for(size)
        self._drive_state = warm_up(
            pairs, hints.fixed, hints.intrinsics, self.options.height_m, self.options.max_side
        )
        self._is_warm = True

    def forget_camera(self) -> None:
        """Forget what the pairs so far have shown about the camera."""
        self._drive_state = None

    def prepare(
        self,
        pair: FramePair,
        objects: Instances | None = None,
        is_alone: bool = False,
        is_stamped: bool = True,
    ) -> Task:
        """Learn from a pair's images, and find the objects of its first frame.

        Args:
            pair: The next pair. It continues the preceding pair if its `name` is that pair's `name2`.
            objects: The caller's detections in the first frame, which take the place of the source's.
            is_alone: The pair's sequence has no other pair.
            is_stamped: The pair's duration comes from the times of its frames. Otherwise a repeated frame is
                taken to be read twice, so that it takes none of the camera's time.
        """
        is_consecutive = pair.name == self._next_name
        share(pair.image1, pair.image2)
        step = self._observe(pair, is_consecutive, is_alone, is_stamped)
        objects = self._label(pair, objects, is_consecutive)
        if step.is_cut:
            self._labeled.reset()
        settings = self.settings
        if is_consecutive and self.state.start is not None:
            settings = replace(settings, start=self.state.start)

        follows = is_consecutive and not (step.is_cut or self._was_cut)
        is_drive = self.uses_sequence and not (is_alone or step.is_cut)
        if not follows:
            self._tracks = {}
        readings: list[Reading] = []
        if objects is not None and is_drive:
            facts = self._camera_facts(pair, step)._replace(is_carried=self._labeled.carried > 0)
            readings, self._tracks = follow_objects(self._tracks, objects, (pair.image1, pair.image2), facts)

        preceding = self._last if follows and self.uses_sequence else None
        self._last = Future()
        self._next_name = pair.name2
        self._was_cut = step.is_cut
        state = StepsState(
            pair.name2, step.is_cut, self._drive_state, self._labeled.state(), labeled_tracks=self._tracks
        )
        return Task(pair, step, follows, is_drive, settings, objects, readings, preceding, self._last, state)

    def _observe(self, pair: FramePair, follows: bool, is_alone: bool, is_stamped: bool) -> Step:
        hints = self.hints_for(pair.image1.shape)
        options = self.options
        if self._is_warm:
            follows = True
        self._is_warm = False
        if is_alone or not self.uses_sequence:
            return Step(hints, is_scene_change(pair.image1, pair.image2))
        drive = CameraFollower(
            hints.fixed, hints.intrinsics, self._drive_state, options.height_m, options.max_side
        )
        step = drive.observe(pair.image1, pair.image2, follows, pair.duration_s)
        if is_stamped or not step.is_repeated:
            self._drive_state = drive.state
        return step

    def _label(self, pair: FramePair, given: Instances | None, follows: bool) -> Instances | None:
        if not follows:
            self._labeled.reset()
        if given is not None or (self.source is None and self._labeled.tracks):
            return self._labeled.update(pair.image1, given)
        if self.source is None:
            return None
        if self.options.independent:
            return self._labeled.update(pair.image1, self.source.instances(pair.source, pair.image1))
        return self._labeled.follow(self.source, pair.source, pair.image1)

    def solve(self, task: Task, keeps_all: bool = False, backward: bool = False) -> Estimate:
        """Predict a pair. This waits for the preceding task, which must have been started before."""
        images = task.pair.image1, task.pair.image2
        size = images[0].shape
        working = working_size(images[0].shape, task.settings)
        ids = useful_labels(task.objects, task.readings)
        handover = Handover()
        hints = replace(task.step.hints, bodies=tuple(one.body for one in task.readings))
        keep: Keep = "all" if keeps_all else "last"
        try:
            found = estimate_pair(
                self.network, *images, task.settings, ids, hints, keep, backward, stays_reduced=True
            )
            before = Handover() if task.preceding is None else task.preceding.result()
            if found.scene is None:
                return to_full_size(found, size, hints)
            scene = _mark_tracks(found.scene, task, working)
            first, second = (shrink(image, working) for image in images)
            fixed = _find_fixed_pixels(first, second, hints.fixed, scene.moving.shape)
            if task.step.is_repeated:
                handover = before
            elif task.is_drive:
                scene, depth = use_known_depth(before.depth, scene, first, second, fixed)
                # The caller may change the arrays of the result.
                handover = Handover(replace(scene, flow=scene.flow.copy(), moving=scene.moving.copy()), depth)
        finally:
            task.handover.set_result(handover)  # The next task must not wait forever, also after an error.
        if task.is_drive and not task.step.is_repeated:
            if before.scene is not None:
                scene = confirm_moving(before.scene, scene, ids)
            scene = adopt_travel(scene, task.step.travel.resized(size, scene.moving.shape), fixed)
        return to_full_size(with_scene(found, scene), size, hints)

    def conclude(self, task: Task, found: Estimate, regions: Instances | None) -> list[ObjectMotion]:
        """Advance `state`. Given the result of `discover`, return the motions of all objects."""
        motions = list[ObjectMotion]()
        scene = found.scene
        images = (task.pair.image1, task.pair.image2)
        tracks = self.state.discovered_tracks if task.follows and self.uses_sequence else {}
        if not task.follows:
            self._discovered.reset()
        if regions is not None and scene is not None and not task.step.is_cut:
            facts = self._camera_facts(task.pair, task.step)
            if facts.travel.camera is None:
                facts = facts._replace(travel=replace(facts.travel, camera=scene.camera))
            if task.objects is not None:
                readings = task.readings
                if not readings:
                    readings, _ = follow_objects({}, task.objects, images, facts, scene.flow)
                motions += describe_objects(task.objects, readings, scene, facts)
            if not task.step.is_repeated:
                earlier = self.state.handover.scene
                flow = None if earlier is None else earlier.flow
                if flow is not None and flow.shape != scene.flow.shape:  # It has a reduced size.
                    flow = flow * np.float32(scene.flow.shape[1] / flow.shape[1])
                regions = self._discovered.update(task.pair.image1, regions, flow)
                readings, tracks = follow_objects(
                    tracks, regions, images, facts, scene.flow, is_labeled=False
                )
                motions += describe_objects(regions, readings, scene, facts, is_labeled=False)
        self.state = replace(
            task.state,
            discovered=self._discovered.state(),
            discovered_tracks=tracks,
            handover=task.handover.result(),
            start=carried_forward(found.flows[-1]) if self.options.start == "previous" else None,
        )
        return motions

    def _camera_facts(self, pair: FramePair, step: Step) -> CameraFacts:
        road = step.hints.road
        camera = step.travel.camera
        intrinsics = step.hints.intrinsics
        if intrinsics is None:
            intrinsics = centered_intrinsics(pair.image1.shape) if camera is None else camera.intrinsics
        return CameraFacts(
            travel=replace(step.travel, duration_s=step.travel.duration_s or pair.duration_s),
            intrinsics=intrinsics,
            down=None if road is None or not road.plane.any() else road.plane / np.linalg.norm(road.plane),
            height_m=self.options.height_m,
            is_height_stated=self.options.camera_height is not None,
            fixed=step.hints.fixed,
            is_repeated=step.is_repeated,
            frame_s=pair.duration_s,
        )


def discover(task: Task, found: Estimate) -> Instances | None:
    """Return the moving regions that no label covers. Like `solve`, this may run in any thread."""
    return None if found.scene is None else moving_regions(found.scene.moving, task.objects)


def _find_fixed_pixels(image1: Image, image2: Image, known: Mask | None, size: tuple[int, ...]) -> Mask:
    """Return the black bars of two images and their known fixed pixels, as one mask of a height and width."""
    fixed = np.ones(image1.shape[:2], bool)
    fixed[find_picture(image1, image2)] = False
    if known is not None:
        fixed |= resize_mask(known, fixed.shape)
    return resize_mask(fixed, size)


def _mark_tracks(scene: Scene, task: Task, working: tuple[int, ...]) -> Scene:
    if task.objects is None or not task.readings or scene.is_rejected:
        return scene
    if scene.moving.shape != working:  # The labels have exact outlines.
        scene = scene.resized(working, task.step.hints.resized(task.objects.ids.shape, working).fixed)
    reduced = Instances(resize_mask(task.objects.ids, working))
    return mark_moving(scene, reduced, task.readings[: reduced.count])


def _fit_mask(mask: Mask, size: tuple[int, ...]) -> np.ndarray:
    """Scale a mask to the frames, if it has their proportions."""
    if abs(mask.shape[0] * size[1] / (mask.shape[1] * size[0]) - 1) > 0.02:
        raise ValueError(
            f"{option('mask')} is {mask.shape[1]}x{mask.shape[0]} (width x height), but the frames are "
            f"{size[1]}x{size[0]}: draw it on one of the frames"
        )
    return resize_mask(np.ascontiguousarray(mask), size)
