"""Record each pair of a drive for its page, in constant memory."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from operator import attrgetter
from pathlib import Path

import cv2
import numpy as np

from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.lens.calibration.stated import describe_missing_distances, describe_unknown_scale
from semraft.inference.writers.drive_log import CAUSES, MOTIONS, ROW, Encounter, Sighting
from semraft.inference.writers.drive_page import PageFacts, write_drive_page
from semraft.inference.writers.flow_picture import draw_flow
from semraft.inference.writers.tables import PairFacts
from semraft.inference.writers.trajectory import Waypoint
from semraft.sample import Image
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.lens import CAMERA_HEIGHT_M, centered_intrinsics
from semraft.sample.geometry.sizes import interpolate, limit_side, resize, resize_mask
from semraft.storage.pages.page import printable

LOG = "log"
"""The file of the rows in a job's workspace."""
MAX_ENCOUNTERS = 12
MAX_UNSEEN_ROWS = 30
"""An object that is absent for longer has left."""
MAX_CAMERAS = 20
PICTURE_SIDE_PX = 720
MIN_BRIGHTNESS = 0.35
"""A darker picture of an encounter is brightened to this mean."""
PICTURE_QUALITY = 75


@dataclass(frozen=True)
class Logbook:
    """The state that is accumulated over the pairs, in addition to their rows."""

    rows: int = 0
    encounters: tuple[Encounter, ...] = ()
    """The closest of the objects that have left, from the nearest."""
    sightings: dict[int, Sighting] = field(default_factory=dict)
    """The other objects, by their ids."""
    cameras: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The first different descriptions of the camera, each after the name of its first pair."""
    scale_warning: str = ""
    """What the first camera without a full scale lacks, and the options that give it."""
    turn_std: float = 0.0
    """The largest relative standard deviation that a lens adds to the turns."""
    overlay: tuple[int, bytes] | None = None
    """The row of a pair with a scene, and a JPEG file of its overlay."""


def format_row(
    index: int, facts: PairFacts, every: int, before: Waypoint, after: Waypoint, guesses: list[str]
) -> bytes:
    """Return the row of a pair.

    Args:
        index: The position of the pair among the job's pairs.
        every: The difference of the numbers of the pair's frames.
        before: The end of the path before the pair.
        after: The end of the path that `extend_path` has returned for the pair.
        guesses: What `extend_path` has guessed for the pair.
    """
    travel = facts.travel
    cause = _cause(facts)
    row = np.zeros((), ROW)
    row["pair"] = index
    row["is_timed"] = facts.time_s is not None and bool(facts.pair.duration_s)
    row["time"] = facts.time_s if row["is_timed"] else facts.frame
    row["duration"] = facts.pair.duration_s if row["is_timed"] else every
    row["speed_m_s"] = travel.speed_m_s if cause == "measured" else math.nan
    row["speed_std_m_s"] = travel.speed_std_m_s or 0
    row["right_m"], row["ahead_m"], row["turn_rad"] = _step_over_ground(facts, before, after)
    row["cause"] = list(CAUSES).index(cause)
    row["motion"] = MOTIONS.index(facts.status) if facts.status in MOTIONS else 0
    row["is_bridged"] = "bridged" in guesses
    row["is_broken"] = "broken" in guesses
    return row.tobytes()


def log_camera(book: Logbook, name: str, camera: Camera) -> Logbook:
    """Return the logbook with the camera of a sequence, which starts with the pair of this name."""
    lines = tuple(printable(line) for line in camera.describe())
    cameras = book.cameras
    if len(cameras) < MAX_CAMERAS and all(lines != known for _, known in cameras):
        cameras = (*cameras, (printable(name), lines))
    warning = ""
    if not camera.has_scale:
        warning = describe_unknown_scale(camera, "speeds, distances and the path are unknown")
    elif camera.has_only_known_speed:
        warning = describe_missing_distances(camera)
    turn_std = max(book.turn_std, camera.focal_std if camera.has_scale else 0)
    return replace(book, cameras=cameras, scale_warning=book.scale_warning or warning, turn_std=turn_std)


def write_page(path: Path, name: str, log: Path, book: Logbook, of_job: PageFacts) -> None:
    """Write the page of a finished drive from its logbook, the file of its rows, and what its job adds."""
    camera = [
        line if len(book.cameras) == 1 else f"from {first} on, {line}"
        for first, lines in book.cameras
        for line in lines
    ]
    rows = np.fromfile(log, ROW, book.rows)
    facts = of_job._replace(
        camera=camera, scale_warning=book.scale_warning, turn_std=book.turn_std, overlay=book.overlay
    )
    write_drive_page(path, name, rows, list_closest(book.encounters, book.sightings.values()), facts)


def log_pair(book: Logbook, facts: PairFacts, fastest_px: float) -> Logbook:
    """Return the logbook after a pair. `fastest_px` is the flow that has the full color in the overlay."""
    if facts.step.is_repeated:
        return replace(book, rows=book.rows + 1)
    # Drawing again whenever the drive has doubled costs little, and ends with a pair of its second half.
    has_scene = facts.status in MOTIONS
    if has_scene and (book.overlay is None or book.rows > 2 * book.overlay[0]):
        book = replace(book, overlay=(book.rows, _draw_overlay(facts, fastest_px)))
    sightings = dict(book.sightings)
    for motion in facts.objects:
        if motion.is_labeled:
            sightings[int(motion.id)] = _add_view(book, motion, facts)
    left = [number for number, seen in sightings.items() if book.rows - seen.last_row > MAX_UNSEEN_ROWS]
    encounters = list_closest(book.encounters, [sightings.pop(number) for number in left])
    return replace(book, rows=book.rows + 1, encounters=encounters, sightings=sightings)


def list_closest(encounters: Iterable[Encounter], sightings: Iterable[Sighting]) -> tuple[Encounter, ...]:
    """Add the objects that are encounters, and return the closest ones from the nearest on."""
    met = [*encounters, *filter(None, map(Sighting.to_encounter, sightings))]
    return tuple(sorted(met, key=attrgetter("farness"))[:MAX_ENCOUNTERS])


def _cause(facts: PairFacts) -> str:
    """Return the key of `CAUSES` for a pair. The lens is blamed only for a distance that was measured."""
    if facts.step.is_repeated:
        return "repeated"
    if not facts.has_scale and facts.step.travel.distance_m is not None:
        return "unscaled"
    if facts.is_too_uncertain:
        return "uncertain"
    if facts.travel.speed_m_s is not None:
        return "measured"
    if not facts.pair.duration_s:
        return "untimed"
    if facts.step.is_cut or facts.scene.is_rejected or facts.status == "unknown":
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


def _add_view(book: Logbook, motion: ObjectMotion, facts: PairFacts) -> Sighting:
    """Count a view of an object, and keep it if it is its largest and may be among the closest encounters."""
    focus = None if facts.camera is None else facts.camera.focus_of_expansion
    ahead_px = facts.pair.image1.shape[1] / 2 if focus is None else focus[0]
    is_ahead = bool(motion.box[0] <= ahead_px < motion.box[2])
    before = book.sightings.get(motion.id, Sighting())
    new, old = _describe(motion, book.rows, facts), before.largest
    seen = Sighting(
        last_row=book.rows,
        views=before.views + 1,
        moving_views=before.moving_views + bool(motion.is_moving),
        was_ahead=before.was_ahead or is_ahead,
        distance_m=min(filter(None, (new.distance_m, before.distance_m)), default=None),
        largest=old,
    )
    # An object still approaches along the camera's axis while only a strip of it is left in the frame.
    is_largest = old is None or (new.area_px, old.farness) > (old.area_px, new.farness)
    is_close = all(new.farness < other.farness for other in book.encounters[MAX_ENCOUNTERS - 1 :])
    if not (is_largest and is_close and (is_ahead or seen.is_moving)):
        return seen
    return replace(seen, largest=replace(new, picture=_draw_box(facts.pair.image1, motion.box)))


def _describe(motion: ObjectMotion, row: int, facts: PairFacts) -> Encounter:
    intrinsics = centered_intrinsics(facts.pair.image1.shape) if facts.lens is None else facts.lens.intrinsics
    height_m = CAMERA_HEIGHT_M if facts.lens is None else facts.lens.height_m
    focus = None if facts.camera is None else facts.camera.focus_of_expansion
    is_inside = focus is not None and 0 <= focus[1] < len(facts.pair.image1)
    dip_px = motion.box[3] - (focus[1] if focus and is_inside else intrinsics[1, 2])
    time_s = motion.time_to_collision_s
    return Encounter(
        row=row,
        name=printable(facts.pair.name),
        object_id=int(motion.id),
        class_name=printable(motion.class_name),
        distance_m=None if motion.distance_m is None else float(motion.distance_m),
        time_to_collision_s=None if time_s is None else float(time_s),
        is_on_collision_course=bool(motion.is_on_collision_course),
        is_moving=motion.is_moving,
        ground_m=float(intrinsics[1, 1] * height_m / max(dip_px, 1)),
        area_px=int(np.count_nonzero(motion.mask)),
        picture=b"",
    )


def _draw_box(frame: Image, box: tuple[int, int, int, int]) -> bytes:
    picture = resize(frame, limit_side(frame.shape, PICTURE_SIDE_PX))
    brightness = np.clip(picture[::4, ::4].mean() / 255, MIN_BRIGHTNESS**2, MIN_BRIGHTNESS)
    levels = 255 * np.linspace(0, 1, 256) ** (np.log(MIN_BRIGHTNESS) / np.log(brightness))
    picture = cv2.LUT(picture, levels.round().astype(np.uint8))
    left, top, right, bottom = (round(edge * len(picture) / len(frame)) for edge in box)
    for color, width_px in (((0, 0, 0), 4), ((255, 215, 0), 2)):
        cv2.rectangle(picture, (left, top), (right, bottom), color, width_px)
    return _to_jpeg(picture)


def _draw_overlay(facts: PairFacts, fastest_px: float) -> bytes:
    size = limit_side(facts.pair.image1.shape, PICTURE_SIDE_PX)
    flow = interpolate(facts.scene.flow, size)  # The legend states the pixels of the full frame.
    moving = resize_mask(facts.scene.moving, size)
    return _to_jpeg(draw_flow(resize(facts.pair.image1, size), flow, fastest_px, moving))


def _to_jpeg(picture: Image) -> bytes:
    bgr = cv2.cvtColor(picture, cv2.COLOR_RGB2BGR)
    return cv2.imencode(".jpg", bgr, [cv2.IMWRITE_JPEG_QUALITY, PICTURE_QUALITY])[1].tobytes()
