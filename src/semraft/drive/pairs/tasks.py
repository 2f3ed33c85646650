"""The values that the steps of a sequence pass to each other, and from one pair to the next."""

from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from semraft.data.frames import FramePair
from semraft.drive.camera.depth import KnownDepth
from semraft.drive.camera.state import DriveState, Step
from semraft.drive.imaging.levels import Levels
from semraft.drive.objects.reading import Reading
from semraft.drive.objects.tracks import ObjectTracks
from semraft.drive.optics.pinhole import Pinhole
from semraft.drive.pairs.classes import ClassTask, FrameClasses
from semraft.drive.scene.cars.car_state import KnownCar
from semraft.drive.scene.memory import KnownObject
from semraft.geometry.camera import Camera
from semraft.geometry.types import Scene
from semraft.inference.objects import FIRST_DISCOVERED_ID, Instances, Tracker
from semraft.inference.objects.traffic import KeyFrames
from semraft.inference.settings import Settings


@dataclass(frozen=True)
class Handover:
    """What `solve` passes from one pair to the next."""

    scene: Scene | None = None
    """The scene before `confirm_moving`."""
    depth: KnownDepth | None = None
    cars: dict[int, KnownCar] = field(default_factory=dict)
    """The near cars by their tracks."""


@dataclass(frozen=True)
class Link:
    """What a pair waits for. The objects come early, so that several pairs can select their flow at once."""

    objects: Future[tuple[KnownObject, ...]] = field(default_factory=Future)
    handover: Future[Handover] = field(default_factory=Future)

    def close(self, objects: tuple[KnownObject, ...] = (), handover: Handover = Handover()) -> "Link":
        """Set the values that are still missing."""
        if not self.objects.done():
            self.objects.set_result(objects)
        if not self.handover.done():
            self.handover.set_result(handover)
        return self


class TaskMemory:
    """The `Memory` of one task. It translates between the numbers of its labels and their tracks."""

    def __init__(self, incoming: Link, objects: Instances | None) -> None:
        self.incoming = incoming
        self.outgoing = Link()
        self._tracks = dict(enumerate([] if objects is None else objects.numbers, start=1))
        self.on_object: np.ndarray | None = None
        self.on_wall: np.ndarray | None = None
        self.cars_by_track: dict[int, KnownCar] = {}

    def recall_objects(self) -> tuple[KnownObject, ...]:
        return self.incoming.objects.result()

    def remember_objects(self, objects: tuple[KnownObject, ...]) -> None:
        self.outgoing.objects.set_result(objects)

    def recall_cars(self) -> dict[int, KnownCar]:
        cars = self.incoming.handover.result().cars
        return {number: cars[track] for number, track in self._tracks.items() if track in cars}

    def remember_cars(self, cars: dict[int, KnownCar]) -> None:
        # A car that was split from a region has no track.
        self.cars_by_track = {track: cars[number] for number, track in self._tracks.items() if number in cars}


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
    camera: Camera | None = None
    key_frames: KeyFrames = field(default_factory=KeyFrames)
    classes: FrameClasses | None = None
    objects: tuple[KnownObject, ...] = ()
    levels: Levels | None = None


class Rectified(NamedTuple):
    """A pair in the pixels of its pinhole, which are the frames' own if the lens has no distortion."""

    pinhole: Pinhole
    pair: FramePair
    step: Step
    """Its hints also hold the tracks' predictions, and the memory unless the pair is alone or repeated."""
    objects: Instances | None


@dataclass(frozen=True)
class Task:
    """A pair with everything that `solve` needs."""

    pair: FramePair
    step: Step
    follows: bool
    """Whether the pair continues the preceding pair, without a gap or a cut."""
    settings: Settings
    objects: Instances | None
    readings: list[Reading]
    """The tracks' estimates for `objects`. It is empty for a pair that is solved independently."""
    memory: TaskMemory
    state: StepsState
    """The state after `prepare`, which `conclude` completes."""
    rectified: Rectified
    """What the geometry works on. The other fields are in the pixels of the frames."""
    classes: ClassTask | None = None

    @property
    def camera(self) -> Camera:
        """The camera of the frames."""
        return self.rectified.pinhole.camera

    def release(self) -> None:
        """Let the next task continue, also if this task has failed. It would otherwise wait forever."""
        self.memory.outgoing.close()
        if self.classes is not None and not self.classes.second.done():
            self.classes.second.set_result(None)
