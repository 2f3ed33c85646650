"""What a pair's images and labels show before any dense flow is known."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import takewhile
from typing import NamedTuple

import numpy as np

from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.lenses import convert_state, restore_step
from semraft.inference.estimator.camera.state import MAX_ROAD_STD_FRAC, DriveState, Step
from semraft.inference.estimator.carrying.schedule import Schedule
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.inputs import DrivePair, FrameLabels
from semraft.inference.estimator.scene.cropping import precompute
from semraft.inference.estimator.scene.picture.quality import measure_apart, measure_picture
from semraft.inference.estimator.state import Observer
from semraft.inference.estimator.tracking.facts import CameraFacts, Outlook
from semraft.inference.estimator.tracking.reading import Reading
from semraft.inference.estimator.tracking.tracks import ObjectTracks, follow_objects
from semraft.inference.lens.pinhole import Pinhole, measure_pinhole
from semraft.ops.kernels.side_tasks import SideTask, count_spare_threads, joining_side_tasks
from semraft.sample import Image, required
from semraft.sample.geometry.derived import enable_cache
from semraft.sample.geometry.sizes import limit_side, shrink
from semraft.sample.instances import Instances

FIRST_PAIRS = 3
COMPARED_EVERY = 7
"""After the first pairs, one in this many measures the noise. It is no divisor of an encoder's periods."""


class Observation(NamedTuple):
    """A pair with its ego-motion and its labeled objects, in the pixels of the pinhole."""

    pair: DrivePair
    levels: Levels
    pinhole: Pinhole
    rectified: FramePair
    """The frames without their noise and their distortion."""
    motion: Step
    frame_motion: Step
    """The same ego-motion in the pixels of the frames."""
    follows: bool
    """Whether the pair continues the preceding pair, without a gap or a cut."""
    labels: FrameLabels = FrameLabels()
    objects: Instances | None = None
    """The rectified objects of `labels`, in the pixels of `tracking`, as are their readings."""
    readings: tuple[Reading, ...] = ()
    """The tracks' estimates for `objects`. A pair that is alone or a cut has none."""
    must_solve: bool = True
    """Whether the pair is solved, however well the scene of the preceding pair would fit it."""

    @property
    def is_in_drive(self) -> bool:
        """Whether the pair takes up what the preceding pair has left, and leaves its own findings."""
        return not (self.pair.is_alone or self.motion.is_cut or self.motion.is_repeated)

    @property
    def is_preprocessed(self) -> bool:
        """Whether the rectified images differ from the frames."""
        return self.pinhole.rectifier is not None or self.levels.noisiness > 0

    @property
    def tracking(self) -> Pinhole:
        """The pinhole at the size at which objects are tracked."""
        return self.pinhole.resized(self.pair.tracked_image.shape[:2])

    @property
    def tracked_images(self) -> tuple[Image, Image]:
        """The rectified images at that size."""
        return shrink(self.rectified.image1, self.tracking.size), shrink(
            self.rectified.image2, self.tracking.size
        )

    @property
    def facts(self) -> CameraFacts:
        """The calibration and the ego-motion that the tracks of objects need."""
        return self._to_facts(self.motion, self.pinhole.size, self.tracking.size)

    @property
    def outlook(self) -> Outlook:
        """The ego-motion that guides a detector, in the pixels of the tracked frames."""
        sizes = self.pair.frames.image1.shape, self.pair.tracked_image.shape
        return self._to_facts(self.frame_motion, *sizes).outlook

    def _to_facts(self, motion: Step, old_size: tuple[int, ...], size: tuple[int, ...]) -> CameraFacts:
        camera = self.pinhole.camera
        road = self.motion.hints.road
        hints = Hints(intrinsics=motion.hints.intrinsics, fixed=motion.hints.fixed).resized(old_size, size)
        frame_s = self.rectified.duration_s
        return CameraFacts(
            travel=replace(
                motion.travel.resized(old_size, size), duration_s=motion.travel.duration_s or frame_s
            ),
            intrinsics=required(hints.intrinsics),
            down=None if road is None or not road.plane.any() else road.plane / np.linalg.norm(road.plane),
            height_m=camera.height_m,
            is_height_stated=camera.height_certainty.source != "assumed",
            fixed=hints.fixed,
            is_repeated=motion.is_repeated,
            frame_s=frame_s,
        )


def follow_levels(observer: Observer, pair: DrivePair) -> Levels:
    """Measure the contrast, the noise and the compression, which change slowly within a drive."""
    images = pair.frames.image1, pair.frames.image2
    enable_cache(*images)
    known = observer.levels
    if not pair.has_geometry:
        return Levels()
    if known is None or pair.is_alone or not observer.leads_to(pair.frames.name):
        return _measure_levels(pair, measure_picture)
    is_compared = known.pairs < FIRST_PAIRS or known.pairs % COMPARED_EVERY == 0
    levels = _measure_levels(pair, measure_apart)
    if is_compared or (levels.compression and known.copying is None):
        levels = _measure_levels(pair, measure_picture)
    return known.followed_by(levels)


def _measure_levels(pair: DrivePair, measure: Callable[[Image, Image], Levels]) -> Levels:
    levels = measure(pair.frames.image1, pair.frames.image2)
    encoded = levels if pair.originals is None else measure(*pair.originals)
    return replace(levels, compression=encoded.compression, copying=encoded.copying)


def find_pinhole(pair: DrivePair, levels: Levels) -> Pinhole:
    """Return the given pinhole, unless the pair may show its own lens and clearly does."""
    given = pair.pinhole
    if not pair.measures_lens:
        return given
    return measure_pinhole(given.camera, pair.frames.image1, pair.frames.image2, given.fixed, levels) or given


def follow_camera(
    observer: Observer, pair: DrivePair, pinhole: Pinhole, levels: Levels
) -> tuple[Observation, DriveState | None]:
    """Rectify the frames, and estimate the camera's motion, the road and the fixed parts."""
    rectified = pinhole.rectify_pair(pair.frames, levels)
    images = rectified.image1, rectified.image2
    camera = observer.camera
    follower = replace(CameraFollower.of(pinhole, max_side=pair.max_side), levels=levels)
    if not pair.has_geometry:
        motion = Step(pinhole.hints, is_scene_change(*images, pinhole.hints.fixed))
    elif pair.is_alone:
        with _precomputing(pair, rectified, levels, None):
            motion = follower.observe_alone(*images)
    else:
        follower.state = camera
        is_consecutive = observer.is_warm or rectified.name == observer.next_name
        with _precomputing(pair, rectified, levels, camera):
            motion = follower.observe(*images, is_consecutive, rectified.duration_s)
        camera = follower.state
        if camera is not None and not pair.is_stamped:
            camera = replace(camera, repeats=replace(camera.repeats, frozen_s=0.0))
        motion = motion._replace(travel=replace(motion.travel, scale_std=pinhole.camera.scale_std))
    follows = observer.leads_to(rectified.name) and not motion.is_cut
    return Observation(
        pair, levels, pinhole, rectified, motion, restore_step(pinhole, motion), follows
    ), camera


@contextmanager
def _precomputing(
    pair: DrivePair, rectified: FramePair, levels: Levels, camera: DriveState | None
) -> Iterator[None]:
    """Let a spare core begin the work on the flow that does not depend on the ego-motion."""
    if pair.is_pipelined or pair.may_be_carried or not count_spare_threads():
        yield
        return
    size = limit_side(rectified.image1.shape, pair.max_side)
    first, second = (shrink(image, size) for image in (rectified.image1, rectified.image2))
    expects_road = camera is not None and camera.speed_within(MAX_ROAD_STD_FRAC) is not None
    with joining_side_tasks():
        precomputation = SideTask(precompute, first, second, levels, pair.options.max_pixels, expects_road)
        yield
        precomputation.result()


def follow_schedule(schedule: Schedule, seen: Observation) -> tuple[Observation, Schedule]:
    """Decide whether a pair must be solved. The speed's filter may have found a frame that was dropped."""
    schedule = schedule if seen.follows else Schedule()
    if not (seen.pair.may_be_carried and seen.is_in_drive):
        return seen, schedule
    schedule = schedule.followed_by(
        seen.motion.travel.duration_s or seen.rectified.duration_s, not seen.pair.needs_large_flow
    )
    return seen._replace(must_solve=schedule.must_solve), schedule


def follow_labels(
    tracks: ObjectTracks, seen: Observation, labels: FrameLabels
) -> tuple[Observation, ObjectTracks]:
    """Add the labeled objects to an observation, and update their tracks."""
    tracks = tracks if seen.follows else {}
    objects = None if labels.objects is None else seen.tracking.rectify_objects(labels.objects)
    seen = seen._replace(labels=labels, objects=objects)
    if objects is None or seen.pair.is_alone or seen.motion.is_cut:
        return seen, tracks
    facts = seen.facts._replace(carried=labels.carried, is_brief=not seen.must_solve)
    readings, tracks = follow_objects(tracks, objects, seen.tracked_images, facts)
    return seen._replace(readings=tuple(readings)), tracks


def warm_up(
    observer: Observer, first: DrivePair, pairs: Iterable[FramePair], earlier: Iterable[FramePair]
) -> Observer:
    """Start a drive with what its `pairs` from the first on show, and if they are few, the `earlier` ones."""
    pinhole = first.pinhole
    pairs = takewhile(lambda pair: pair.image1.shape[:2] == pinhole.camera.size, pairs)
    earlier = (pair for pair in earlier if pair.image1.shape[:2] == pinhole.camera.size)
    follower = CameraFollower.of(pinhole, max_side=first.max_side)
    follower.levels = follow_levels(Observer(), first)
    # One pair shows that a clip is clean, but not how much noise the other pairs have.
    rectify = partial(pinhole.rectify_pair, levels=None if follower.levels.noisiness else follower.levels)
    with ThreadPoolExecutor(1) as spare_core:
        follower.warm_up(spare_core.map(rectify, pairs, buffersize=2), map(rectify, earlier))
    return replace(observer, camera=follower.state, is_warm=True)


def change_lens(observer: Observer, old: Pinhole, new: Pinhole, max_side: int | None) -> Observer:
    """Continue with another lens distortion. The ego-motion is converted, and the rest starts again."""
    camera = observer.camera
    if camera is not None:
        camera = convert_state(camera, old, new, CameraFollower(max_side=max_side).working_size(new.size))
    return replace(observer, camera=camera, was_cut=True)
