"""The camera's path as a TUM file, which has the time, position and orientation of each frame."""

from dataclasses import dataclass, field

import cv2
import numpy as np

from semraft.inference.writers.tables import PairFacts

GUESSES = {
    "unknown": "neither a speed nor a stop has shown yet, so the path has not begun",
    "bridged": "the distance is not known, so the path continues at the last known speed",
    "broken": "the motion across a cut or a gap is not known, so the path continues from the same pose",
}
"""The poses that are not measured. Each has a comment in the file, and the job counts them."""


@dataclass(frozen=True)
class Waypoint:
    """The end of the path so far."""

    name: str | None = None
    """The name of the last frame."""
    pose: np.ndarray = field(default_factory=lambda: np.eye(4))
    """The map from the last camera's coordinates to the first camera's."""
    velocity: np.ndarray = field(default_factory=lambda: np.zeros(3))
    """The last known translation per second, or per pair if the input has no times."""
    stamp: float = 0.0
    shift: float = 0.0
    """What is added to the stamps to keep them in order, because the sequences of a folder may overlap."""


def extend_path(end: Waypoint, facts: PairFacts, every: int) -> tuple[Waypoint, str, list[str]]:
    """Add a pair to the path, unless its scale is unknown. The path begins with the first known distance.

    Args:
        end: The result for the preceding pair.
        every: The difference of the numbers of the pair's frames.

    Returns:
        The new end, the lines to append, and the keys of `GUESSES` that apply. The first pair of an input
        without times also gets "untimed".
    """
    pair = facts.pair
    if not facts.has_scale or (end.name is None and facts.step.is_repeated):
        return end, "", []
    if end.name is None and facts.travel.distance_m is None:
        return end, f"{_format_guess('unknown')}\n", ["unknown"]
    stamps = _stamps(facts, every)
    lines: list[str] = []
    guesses: list[str] = []
    if end.name is None:
        lines += _header(bool(pair.duration_s), facts.lens.focal_std if facts.lens else 0)
        if not pair.duration_s:
            guesses.append("untimed")
    elif end.name != pair.name:
        lines.append(_format_guess("broken"))
        guesses.append("broken")
        end = _after_gap(end, stamps, is_absolute=pair.origin_s != 0)
    start, stop = (stamp + end.shift for stamp in stamps)
    if end.name is None:
        lines.append(_format_pose(start, end.pose))
    motion, velocity, guess = _move(facts, end.velocity)
    if guess:
        lines.append(_format_guess(guess))
        guesses.append(guess)
    pose = end.pose @ np.linalg.inv(motion)
    lines.append(_format_pose(stop, pose))
    return Waypoint(pair.name2, pose, velocity, stop, end.shift), "\n".join([*lines, ""]), guesses


def _stamps(facts: PairFacts, every: int) -> tuple[float, float]:
    """Return the times of a pair's frames on the input's own clock, or else the numbers of the frames."""
    pair = facts.pair
    if facts.time_s is not None and pair.duration_s:
        return pair.origin_s + facts.time_s, pair.origin_s + (facts.time_s + pair.duration_s)
    return facts.frame, facts.frame + every


def _after_gap(end: Waypoint, stamps: tuple[float, float], is_absolute: bool) -> Waypoint:
    """Start again from the last pose. Stamps that would go back are moved to one step after the last."""
    start, stop = stamps
    if is_absolute and start > end.stamp:
        return Waypoint(pose=end.pose)
    if start + end.shift > end.stamp:
        return Waypoint(pose=end.pose, shift=end.shift)
    return Waypoint(pose=end.pose, shift=end.stamp + stop - 2 * start)


def _move(facts: PairFacts, velocity: np.ndarray) -> tuple[np.ndarray, np.ndarray, str]:
    """Return a pair's motion (4, 4), the velocity after it, and the key of `GUESSES` that applies, if any."""
    motion = np.eye(4)
    if facts.step.is_cut:
        return motion, np.zeros(3), "broken"
    if facts.step.is_repeated:
        return motion, velocity, ""
    camera = facts.camera
    distance_m = facts.travel.distance_m
    duration = facts.step.travel.duration_s or 1.0
    guess = ""
    if camera is not None:
        motion[:3, :3] = camera.rotation
    if distance_m == 0:
        velocity = np.zeros(3)
    elif distance_m is None or camera is None:
        guess = "bridged"
    else:
        velocity = camera.translation * distance_m / duration
    motion[:3, 3] = velocity * duration
    return motion, velocity, guess


def _header(is_timed: bool, focal_std: float) -> list[str]:
    turns = [f"# The lens makes the angle of each turn uncertain by {focal_std:.0%}."] if focal_std else []
    return [
        f"# {'time_s' if is_timed else 'frame'} x y z qx qy qz qw",
        "# The camera's pose in meters, in the first camera's axes: right, down and ahead.",
        *turns,
    ]


def _format_guess(kind: str) -> str:
    return f"# {kind}: {GUESSES[kind]}"


def _format_pose(stamp: float, pose: np.ndarray) -> str:
    turn = cv2.Rodrigues(pose[:3, :3])[0].ravel()
    half = np.linalg.norm(turn) / 2
    quaternion = [*turn / 2 * np.sinc(half / np.pi), np.cos(half)]
    position = (f"{value:z.4f}" for value in pose[:3, 3])
    return " ".join([f"{stamp:.6f}", *position, *(f"{value:z.8f}" for value in quaternion)])
