"""The camera's path as a TUM file, which has the time, position and orientation of each frame."""

from dataclasses import dataclass, field

import cv2
import numpy as np

from semraft.sequence.tables import PairFacts

GUESSES = {
    "bridged": "the distance is not known, so the path continues at the last known speed",
    "broken": "the motion across a cut or a gap is not known, so the path continues from the same pose",
}
"""The poses that are not measured. Each follows a comment in the file, and the job counts them."""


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
    """What is added to the stamps to keep them in order, because each sequence of a folder starts at 0 s."""


def extend_path(end: Waypoint, facts: PairFacts, every: int, assumed: str) -> tuple[Waypoint, str, list[str]]:
    """Add a pair to the path.

    Args:
        end: The result for the preceding pair.
        every: The difference of the numbers of the pair's frames.
        assumed: The assumptions about the camera, for the first lines of the file.

    Returns:
        The new end, the lines to append, and the keys of `GUESSES` that apply. The first pair of an input
        without times also gets "untimed".
    """
    pair, travel, lines, guesses = facts.pair, facts.step.travel, list[str](), list[str]()
    stamps: tuple[float, float] = facts.frame, facts.frame + every
    if facts.time_s is not None and pair.duration_s:
        stamps = facts.time_s, facts.time_s + pair.duration_s

    def guess(kind: str) -> None:
        guesses.append(kind)
        lines.append(f"# {kind}: {GUESSES[kind]}")

    if end.name is None:
        lines += [
            f"# {'time_s' if pair.duration_s else 'frame'} x y z qx qy qz qw",
            "# The camera's pose in meters, in the first camera's axes: right, down and ahead.",
            *([f"# assumed: {assumed}"] if assumed else []),
        ]
        guesses += [] if pair.duration_s else ["untimed"]
    elif end.name != pair.name:
        guess("broken")
        is_in_order = stamps[0] + end.shift > end.stamp
        shift = end.shift if is_in_order else end.stamp + stamps[1] - 2 * stamps[0]
        end = Waypoint(pose=end.pose, shift=shift)
    stamps = stamps[0] + end.shift, stamps[1] + end.shift
    if end.name is None:
        lines.append(_format_pose(stamps[0], end.pose))
    motion, velocity, duration = np.eye(4), end.velocity, travel.duration_s or 1.0
    if facts.step.is_cut:
        guess("broken")
        velocity = np.zeros(3)
    elif not facts.step.is_repeated:
        if (camera := facts.camera) is not None:
            motion[:3, :3] = camera.rotation
        if travel.distance_m == 0:
            velocity = np.zeros(3)
        elif travel.distance_m is None or camera is None:
            guess("bridged")
        else:
            velocity = camera.translation * travel.distance_m / duration
        motion[:3, 3] = velocity * duration
    end = Waypoint(pair.name2, end.pose @ np.linalg.inv(motion), velocity, stamps[1], end.shift)
    return end, "\n".join([*lines, _format_pose(stamps[1], end.pose), ""]), guesses


def _format_pose(stamp: float, pose: np.ndarray) -> str:
    turn = cv2.Rodrigues(pose[:3, :3])[0].ravel()
    half = np.linalg.norm(turn) / 2
    quaternion = [*turn / 2 * np.sinc(half / np.pi), np.cos(half)]
    position = (f"{value:z.4f}" for value in pose[:3, 3])
    return " ".join([f"{stamp:.6f}", *position, *(f"{value:z.8f}" for value in quaternion)])
