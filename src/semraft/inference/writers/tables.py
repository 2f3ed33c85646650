"""The rows of the two tables of a sequence: the objects of each frame, and the camera's motion."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.confidence import MIN_CONFIDENCE
from semraft.inference.estimator.known_scale import measured_travel
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.sample.geometry.camera import MAX_SCALE_STD, Camera
from semraft.sample.geometry.types import CameraMotion, Scene
from semraft.storage.spreadsheet import format_csv

type Row = Sequence[str | float | None]
SHARED_COLUMNS = ("name", "frame", "time_s")
"""The first columns of each table, which identify the first frame of the pair."""
REPEATED = "the second frame is a copy of the first"


class PairFacts(NamedTuple):
    """What the tables report about a pair."""

    pair: FramePair
    frame: int
    time_s: float | None
    step: Step
    scene: Scene
    objects: list[ObjectMotion]
    lens: Camera | None = None
    """The camera's lens and height."""

    @property
    def status(self) -> str:
        """The scene's status, unless the frames themselves explain the pair."""
        return "cut" if self.step.is_cut else "repeated" if self.step.is_repeated else self.scene.status

    @property
    def travel(self) -> Travel:
        """The camera's travel."""
        return measured_travel(self.step, self.scene)

    @property
    def has_scale(self) -> bool:
        """Whether the pair can have results in meters."""
        return self.lens is None or self.lens.has_scale

    @property
    def is_too_uncertain(self) -> bool:
        """Whether the uncertainty of the lens and the height has cost the pair its distance."""
        is_measured = bool(self.step.travel.distance_m) and self.status not in ("cut", "repeated")
        return is_measured and self.travel.distance_m is None

    @property
    def camera(self) -> CameraMotion | None:
        """The ego-motion as estimated from the drive or else from the pair, or None if it is unknown."""
        if self.travel.camera is not None:
            return self.travel.camera
        return self.scene.camera if self.status in ("driving", "standing") else None


class MeanSpeed(NamedTuple):
    """The sums over the pairs that have a speed."""

    duration_s: float = 0.0
    distance_m: float = 0.0
    std_m: float = 0.0
    """The errors of the pairs are correlated, so their standard deviations add up."""

    def plus(self, facts: PairFacts) -> MeanSpeed:
        """Add a pair. Without a scale only the stops are known, and their mean would mislead."""
        travel = facts.travel
        duration_s = travel.duration_s  # It includes the time of the repeated frames before the pair.
        if not (facts.has_scale and duration_s and travel.speed_m_s is not None):
            return self
        return MeanSpeed(
            self.duration_s + duration_s,
            self.distance_m + travel.speed_m_s * duration_s,
            self.std_m + (travel.speed_std_m_s or 0) * duration_s,
        )

    def describe(self) -> str:
        """Return the mean and its standard deviation, or an empty string if no pair has a speed."""
        if not self.duration_s:
            return ""
        speed_km_h, std_km_h = (3.6 * meters / self.duration_s for meters in (self.distance_m, self.std_m))
        decimals = 0 if std_km_h >= 1 else 1
        spread = f" +- {std_km_h:.{decimals}f}" if round(std_km_h, decimals) else ""
        return f"{speed_km_h:.{decimals}f}{spread} km/h on average, over {self.duration_s:.1f} s"


class Table(NamedTuple):
    """The columns of a table after `SHARED_COLUMNS`, and the function that returns the rows of a pair."""

    columns: str
    rows: Callable[[PairFacts], list[Row]]

    def header(self) -> bytes:
        """Return the first line of the file."""
        return format_csv([[*SHARED_COLUMNS, *self.columns.split()]]).encode()

    def lines(self, facts: PairFacts) -> bytes:
        """Return the lines of a pair. An unknown value is an empty cell, and a truth value is 0 or 1."""
        rows = ([facts.pair.name, facts.frame, facts.time_s, *row] for row in self.rows(facts))
        return format_csv(map(_cell, row) for row in rows).encode(errors="surrogateescape")


def _cell(value: str | float | None) -> str | float:
    if value is None or isinstance(value, str):
        return value or ""
    return int(value) if isinstance(value, int) else round(float(value), 4) + 0.0  # Adding 0 turns -0 into 0.


def _object_rows(facts: PairFacts) -> list[Row]:
    return [
        [
            *(
                motion.id,
                "labeled" if motion.is_labeled else "discovered",
                motion.class_name,
                *motion.box,
                *motion.flow,
            ),
            *(motion.relative_flow or (None, None)),
            motion.is_moving,
            *(motion.time_to_collision_frames, motion.time_to_collision_s),
            *(motion.distance_m, motion.speed_m_s),
        ]
        for motion in facts.objects
    ]


def _pair_rows(facts: PairFacts) -> list[Row]:
    scene = facts.scene
    camera = facts.camera
    travel = facts.travel
    focus: Row = (None, None)
    angles: Row = (None, None, None)
    if camera is not None:
        focus = camera.focus_of_expansion or focus
        # The camera turns the other way than the points do.
        pitch, yaw, roll = np.degrees(cv2.Rodrigues(camera.rotation.T)[0]).ravel().tolist()
        # The focal length converts a shift of the image to an angle, but it does not affect a roll.
        is_lens_known = facts.lens is None or facts.lens.focal_std <= MAX_SCALE_STD
        angles = (yaw, pitch, roll) if is_lens_known else (None, None, roll)
    mean_px = cv2.mean(cv2.magnitude(*cv2.split(scene.flow)))[0]
    moving_frac = None if scene.is_rejected else np.count_nonzero(scene.moving) / scene.moving.size
    reason = REPEATED if facts.step.is_repeated else scene.reason
    confident_frac = None if facts.step.is_repeated else np.mean(scene.confidence > MIN_CONFIDENCE)
    ending = travel.speed_m_s, travel.speed_std_m_s, confident_frac
    return [[facts.status, scene.has_road, *focus, *angles, mean_px, moving_frac, reason, *ending]]


TABLES = {
    "objects": Table(
        "id source class left top right bottom flow_x flow_y relative_x relative_y moving "
        "time_to_collision_frames time_to_collision_s distance_m speed_m_s",
        _object_rows,
    ),
    "pairs": Table(
        "status road focus_x focus_y yaw_deg pitch_deg roll_deg mean_flow_px moving_frac reason "
        "speed_m_s speed_std_m_s confident_frac",
        _pair_rows,
    ),
}
