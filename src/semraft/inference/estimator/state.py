"""What the pairs of a drive leave for the next pair. No part of it is changed in place."""

from concurrent.futures import Future
from dataclasses import dataclass, field

import numpy as np

from semraft.inference.estimator.camera.depth import KnownDepth
from semraft.inference.estimator.camera.state import DriveState
from semraft.inference.estimator.carrying.schedule import Schedule
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.cars.car_state import KnownCar
from semraft.inference.estimator.scene.correspondence.matching import Map
from semraft.inference.estimator.scene.traffic.seeds import KnownObject
from semraft.inference.estimator.tracking.motions import MovingTimes
from semraft.inference.estimator.tracking.tracker import FIRST_DISCOVERED_ID, Tracker
from semraft.inference.estimator.tracking.tracks import ObjectTracks
from semraft.sample.geometry.types import Scene

type Traffic = tuple[KnownObject, ...]


@dataclass(frozen=True)
class Observer:
    """What the images have shown. It depends on no dense flow."""

    next_name: str | None = None
    """The name of the pair that would continue the drive."""
    was_cut: bool = False
    levels: Levels | None = None
    camera: DriveState | None = None
    is_warm: bool = False
    """Whether `camera` comes from a look ahead, and holds for the next pair whatever its name."""
    schedule: Schedule = field(default_factory=Schedule)

    def leads_to(self, name: str) -> bool:
        """Return whether the pair with this name comes next, without a gap or a cut before it."""
        return name == self.next_name and not self.was_cut


@dataclass(frozen=True, slots=True)
class TextureRecord:
    """What the latest pairs have shown at each point of a reduced grid of the frames."""

    scene_error: Map
    """The mean matching error of the scene's flow, in gray levels."""
    texture_error: Map
    """The same with the measured offset."""
    offset_x: Map
    """The offset with which the texture has won the latest pair, in matched pixels."""
    offset_y: Map


@dataclass(frozen=True)
class Memory:
    """The static scene and the near cars of the latest pair."""

    scene: Scene | None = None
    """The scene before `confirm_moving`, in the pixels of the pinhole."""
    depth: KnownDepth | None = None
    cars: dict[int, KnownCar] = field(default_factory=dict)
    """The near cars by their track ids."""
    new_marks: np.ndarray | None = None
    """The marked pixels of the scene that no second solved pair has confirmed, if there are any."""


@dataclass(frozen=True)
class Discovered:
    """The ids and the tracks of the moving objects that no label covers, and how long the others moved."""

    tracker: dict[str, np.ndarray] = field(default_factory=Tracker(FIRST_DISCOVERED_ID).state)
    tracks: ObjectTracks = field(default_factory=dict)
    moving_times: MovingTimes = field(default_factory=dict)


@dataclass(frozen=True)
class State:
    """The state of the estimator. The default is the empty state."""

    observer: Observer = Observer()
    traffic: Traffic = ()
    """The regions and the motions of the moving objects."""
    memory: Memory = Memory()
    discovered: Discovered = Discovered()
    tracks: ObjectTracks = field(default_factory=dict)
    """The tracks of the labeled objects."""
    texture: TextureRecord | None = None


@dataclass(frozen=True)
class Link:
    """The parts of the state that a pair passes to the next, which another thread may already be solving."""

    traffic: Future[Traffic] = field(default_factory=Future)
    memory: Future[Memory] = field(default_factory=Future)
    texture: Future[TextureRecord | None] = field(default_factory=Future)

    def close(self, state: State = State()) -> Link:
        """Set the parts that are still missing."""
        if not self.traffic.done():
            self.traffic.set_result(state.traffic)
        if not self.memory.done():
            self.memory.set_result(state.memory)
        if not self.texture.done():
            self.texture.set_result(state.texture)
        return self

    def to_state(self, observer: Observer, tracks: ObjectTracks, discovered: Discovered) -> State:
        """Wait for all parts, and complete them with the other fields."""
        traffic = self.traffic.result()
        memory = self.memory.result()
        return State(observer, traffic, memory, discovered, tracks, self.texture.result())
