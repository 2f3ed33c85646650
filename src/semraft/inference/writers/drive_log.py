"""What a job records for the page of a drive: one row for each pair, and the closest encounters."""

from dataclasses import dataclass, replace

import numpy as np

ROW = np.dtype(
    [
        ("pair", "<u4"),  # The index among the job's pairs, which is the frame of the overlay.
        ("time", "<f8"),  # Seconds, or the frame's number if the input has no times.
        ("duration", "<f4"),  # In the unit of the time.
        ("speed_m_s", "<f4"),  # NaN if it is not known.
        ("speed_std_m_s", "<f4"),
        ("right_m", "<f4"),  # The step over the ground, in the axes of the pair's first frame.
        ("ahead_m", "<f4"),
        ("turn_rad", "<f4"),  # To the right.
        ("cause", "u1"),  # The index in `CAUSES`.
        ("motion", "u1"),  # The index in `MOTIONS`.
        ("is_timed", "?"),
        ("is_bridged", "?"),  # The step continues the last known speed.
        ("is_broken", "?"),  # The motion from the preceding pair to this one is not known.
    ]
)
MOTIONS = ("unknown", "driving", "standing")
"""What the camera does in a pair, which needs no scale."""
CAUSES = {
    "measured": "",
    "repeated": "the picture is frozen or blank",
    "untimed": "the frame rate is not known",
    "cut": "the video has a cut",
    "not rigid": "the scene is not rigid",
    "no texture": "the frames have too little texture",
    "unknown": "the camera's motion cannot be determined",
    "no road": "no road is found",
    "no scale": "the road's motion cannot be measured",
    "missing": "frames are missing",
    "unscaled": "the camera's lens and height are not known well enough",
    "uncertain": "the measured speed is too uncertain",
}
"""Why a pair has no speed."""
MIN_MOVING_FRAC = 2 / 3


@dataclass(frozen=True)
class Encounter:
    """A labeled object in its largest view."""

    row: int
    """The index of the pair's row."""
    name: str
    """The name of the pair."""
    object_id: int
    class_name: str
    distance_m: float | None
    time_to_collision_s: float | None
    is_on_collision_course: bool
    is_moving: bool | None
    ground_m: float
    """The distance at which the road has the row of the object's foot."""
    area_px: int
    picture: bytes
    """A JPEG file of the frame with the object's box."""
    is_from_other_view: bool = False
    """Whether this view has no distance, so that `distance_m` is that of the object's `Sighting`."""

    @property
    def farness(self) -> float:
        """The key that sorts the closest first."""
        distance_m = self.distance_m or self.ground_m
        return min(distance_m, self.ground_m) if self.is_from_other_view else distance_m


@dataclass(frozen=True)
class Sighting:
    """What the views of a labeled object have shown so far."""

    last_row: int = 0
    views: int = 0
    moving_views: int = 0
    was_ahead: bool = False
    distance_m: float | None = None
    """The smallest measured distance, which is the last one of an object that approaches."""
    largest: Encounter | None = None

    @property
    def is_moving(self) -> bool:
        """Whether the object moves in clearly most of its views."""
        return self.moving_views >= MIN_MOVING_FRAC * self.views

    def to_encounter(self) -> Encounter | None:
        """Return the object if it moves or was ahead. Parked cars would hide all other encounters."""
        if self.largest is None or not (self.is_moving or self.was_ahead):
            return None
        view = replace(self.largest, is_moving=self.is_moving)
        if view.distance_m is None and self.distance_m is not None:
            return replace(view, distance_m=self.distance_m, is_from_other_view=True)
        return view
