"""The warning that says why the pairs of a drive have no speed."""

from dataclasses import dataclass

from semraft.geometry.levels import Levels
from semraft.notices import warn
from semraft.video.drive.camera.mounting import REMEDIES
from semraft.video.drive.camera.state import Step

NOISY = "the frames are too noisy to follow the road: lower the camera's gain, or expose it longer"
LEARNING_PAIRS = 10
"""A drive may take this many pairs to find its speed."""


@dataclass
class SpeedNotice:
    """Warns once for each input."""

    is_given: bool = False
    unknown_pairs: int = 0
    """The number of pairs since the last one with a speed."""

    def observe(self, name: str, step: Step, levels: Levels) -> None:
        """Count a pair, and warn if its mounting or its noise prevents a speed."""
        if self.is_given or step.is_repeated:
            return
        self.unknown_pairs = self.unknown_pairs + 1 if step.travel.distance_m is None else 0
        cause = None if step.fault is None else REMEDIES[step.fault]
        # Noise scatters the corners as a loose or shaking camera does.
        if levels.noisiness and step.fault in (None, "loose", "shaking"):
            cause = NOISY if step.fault or self.unknown_pairs > LEARNING_PAIRS else None
        if cause is not None:
            self.is_given = True
            warn(f"pair {name} and those like it have no speed, because {cause}")
