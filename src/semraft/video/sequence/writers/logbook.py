"""Record each pair of a drive for its page, in constant memory."""

import math
from dataclasses import dataclass, field, replace
from pathlib import Path

import cv2
import numpy as np

from semraft.data.frames import FramePairs
from semraft.drive.camera.mounting import REMEDIES, Fault
from semraft.drive.objects.motions import ObjectMotion
from semraft.geometry.camera import Camera
from semraft.geometry.sizes import resize
from semraft.results.report.drive_log import CAUSES, ROW, Encounter, printable
from semraft.sample import Image
from semraft.video.sequence.calibration.stated import explain_unknown_scale
from semraft.video.sequence.writers.drive_page import write_drive_page
from semraft.video.sequence.writers.tables import PairFacts
from semraft.video.sequence.writers.trajectory import Waypoint

LOG = "log"
"""The file of the rows in a job's workspace."""
MAX_ENCOUNTERS = 12
MAX_CAMERAS = 20
MIN_SIGHTINGS = 4
"""An object must have a distance in this many pairs in a row, because a false one rarely lasts."""
SAME_ENCOUNTER_S = 2.0
"""Of the objects within this time, only the nearest is kept, because a track may change its id."""
UNTIMED_PAIR_S = 0.1
"""The duration that this rule assumes for a pair without times."""
PICTURE_SIDE_PX = 400
PICTURE_QUALITY = 75


@dataclass(frozen=True)
class Logbook:
    """The state that is accumulated over the pairs, in addition to their rows."""

    rows: int = 0
    sightings: dict[int, int] = field(default_factory=dict)
    """For each object of the last pair, the number of consecutive pairs in which it had a distance."""
    encounters: tuple[Encounter, ...] = ()
    """The closest so far, from the nearest."""
    cameras: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The first different descriptions of the camera, each after the name of its first pair."""
    scale_warning: str = ""
    """The warning for the first camera whose scale is not known."""
    faults: tuple[Fault, ...] = ()


def format_row(facts: PairFacts, every: int, before: Waypoint, after: Waypoint, guesses: list[str]) -> bytes:
    """Return the row of a pair.

    Args:
        every: The difference of the numbers of the pair's frames.
        before: The end of the path before the pair.
        after: The end of the path that `extend_path` has returned for the pair.
        guesses: What `extend_path` has guessed for the pair.
    """
    travel = facts.travel
    cause = _cause(facts)
    row = np.zeros((), ROW)
    row["is_timed"] = facts.time_s is not None and bool(facts.pair.duration_s)
    row["time"] = facts.time_s if row["is_timed"] else facts.frame
    row["duration"] = facts.pair.duration_s if row["is_timed"] else every
    row["speed_m_s"] = travel.speed_m_s if cause == "measured" else math.nan
    row["speed_std_m_s"] = travel.speed_std_m_s or 0
    row["right_m"], row["ahead_m"], row["turn_rad"] = _step_over_ground(facts, before, after)
    row["cause"] = list(CAUSES).index(cause)
    row["is_bridged"] = "bridged" in guesses
    row["is_broken"] = "broken" in guesses
    return row.tobytes()


def log_camera(book: Logbook, name: str, camera: Camera) -> Logbook:
    """Return the logbook with the camera of a sequence, which starts with the pair of this name."""
    lines = tuple(printable(line) for line in camera.describe())
    cameras = book.cameras
    if len(cameras) < MAX_CAMERAS and all(lines != known for _, known in cameras):
        cameras = (*cameras, (printable(name), lines))
    warning = "" if camera.has_scale else f"Meters are left out, because {explain_unknown_scale(camera)}."
    return replace(book, cameras=cameras, scale_warning=book.scale_warning or warning)


def write_page(
    path: Path, name: str, log: Path, book: Logbook, frame_pairs: FramePairs, objects: str
) -> None:
    """Write the page of a finished drive from its logbook and the file of its rows."""
    camera = [
        line if len(book.cameras) == 1 else f"from {first} on, {line}"
        for first, lines in book.cameras
        for line in lines
    ]
    notes = [f"Some pairs have no speed, because {REMEDIES[fault]}." for fault in book.faults]
    if frame_pairs.left_out:
        notes.append(f"Parts of the input were left out, such as {frame_pairs.left_out[0]}")
    rows = np.fromfile(log, ROW, book.rows)
    write_drive_page(path, name, rows, book.encounters, camera, notes, objects, book.scale_warning)


def log_pair(book: Logbook, facts: PairFacts) -> Logbook:
    """Return the logbook after a pair."""
    if facts.step.fault is not None and facts.step.fault not in book.faults:
        book = replace(book, faults=(*book.faults, facts.step.fault))
    if facts.step.is_repeated:
        return replace(book, rows=book.rows + 1)
    placed = [motion for motion in facts.objects if motion.distance_m is not None]
    sightings = {int(motion.id): book.sightings.get(motion.id, 0) + 1 for motion in placed}
    met = [motion for motion in placed if sightings[motion.id] >= MIN_SIGHTINGS and _is_met(motion, facts)]
    encounters = book.encounters
    if met:
        encounters = _add_encounter(book, min(met, key=lambda motion: motion.distance_m or 0), facts)
    return replace(book, rows=book.rows + 1, sightings=sightings, encounters=encounters)


def _cause(facts: PairFacts) -> str:
    """Return the key of `CAUSES` for a pair."""
    if not facts.has_scale or facts.is_too_uncertain:
        return "unscaled"
    if facts.travel.speed_m_s is not None:
        return "measured"
    if not facts.pair.duration_s:
        return "untimed"
    if facts.step.fault is not None:
        return "mounting"
    if facts.status in CAUSES:
        return facts.status
    return "no scale" if facts.scene.has_road else "no road"


def _step_over_ground(facts: PairFacts, before: Waypoint, after: Waypoint) -> tuple[float, float, float]:
    """Return the meters to the right and ahead, and the turn, in the road's plane.

    The poses themselves would not do for a map, because over minutes their pitch and roll drift.
    """
    road = facts.step.hints.road
    down = np.array([0.0, 1.0, 0.0])
    if road is not None and road.plane.any():
        down = road.plane / np.linalg.norm(road.plane)
    right = np.cross(down, (0, 0, 1))
    right /= np.linalg.norm(right) or 1
    step = np.linalg.inv(before.pose) @ after.pose
    turn = cv2.Rodrigues(step[:3, :3])[0].ravel()
    return float(right @ step[:3, 3]), float(np.cross(right, down) @ step[:3, 3]), float(down @ turn)


def _is_met(motion: ObjectMotion, facts: PairFacts) -> bool:
    """Return whether an object moves or is straight ahead. Parked cars would hide all other encounters."""
    focus = None if facts.camera is None else facts.camera.focus_of_expansion
    ahead_px = facts.pair.image1.shape[1] / 2 if focus is None else focus[0]
    return bool(motion.is_moving or motion.box[0] <= ahead_px < motion.box[2])


def _add_encounter(book: Logbook, motion: ObjectMotion, facts: PairFacts) -> tuple[Encounter, ...]:
    """Return the closest encounters, with this object if it is among them."""
    assert motion.distance_m is not None
    near_rows = SAME_ENCOUNTER_S / (facts.pair.duration_s or UNTIMED_PAIR_S)
    same = [old for old in book.encounters if old.object_id == motion.id or book.rows - old.row < near_rows]
    others = [old for old in book.encounters if old not in same]
    to_beat = [*same, *others[MAX_ENCOUNTERS - 1 :]]
    if any(old.distance_m <= motion.distance_m for old in to_beat):
        return book.encounters
    # An object in another lane also reaches the camera's plane, but it does not collide.
    time_s = motion.time_to_collision_s if motion.is_on_collision_course else None
    new = Encounter(
        row=book.rows,
        name=printable(facts.pair.name),
        object_id=int(motion.id),
        class_name=printable(motion.class_name),
        distance_m=float(motion.distance_m),
        time_to_collision_s=None if time_s is None else float(time_s),
        is_moving=bool(motion.is_moving),
        picture=_draw(facts.pair.image1, motion.box),
    )
    return tuple(sorted([*others, new], key=lambda encounter: encounter.distance_m)[:MAX_ENCOUNTERS])


def _draw(frame: Image, box: tuple[int, int, int, int]) -> bytes:
    scale = min(PICTURE_SIDE_PX / max(frame.shape[:2]), 1)
    size = max(round(frame.shape[0] * scale), 1), max(round(frame.shape[1] * scale), 1)
    picture = cv2.cvtColor(resize(frame, size), cv2.COLOR_RGB2BGR)
    left, top, right, bottom = (round(edge * scale) for edge in box)
    for color, width_px in (((0, 0, 0), 4), ((0, 215, 255), 2)):
        cv2.rectangle(picture, (left, top), (right, bottom), color, width_px)
    return cv2.imencode(".jpg", picture, [cv2.IMWRITE_JPEG_QUALITY, PICTURE_QUALITY])[1].tobytes()
