"""The warnings that say why the pairs of a drive have no speed, or that it assumes a changed frame rate."""

from dataclasses import dataclass

from semraft.inference.estimator.camera.road import MIN_FORWARD_COSINE
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.imaging.levels import Levels
from semraft.system.notices import warn

NOISY = "the frames are too noisy to follow the road: lower the camera's gain, or expose it longer"
COMPRESSED = (
    "the video's compression seems to have erased the road's texture: use the camera's original file, or "
    "encode it at a higher quality"
)
RESAMPLED = (
    "uneven steps recur regularly, so the speed assumes that the video's frame rate was changed: if its "
    "frames were lost instead, the speed is too high and needs their true time stamps"
)
MIN_COPIED_TEXTURE = 0.5
LEARNING_PAIRS = 10
"""A drive may take this many pairs to find its speed."""


@dataclass
class SpeedNotice:
    """Gives each warning once for each input."""

    is_given: bool = False
    unknown_pairs: int = 0
    """The number of pairs since the last one with a speed."""
    roadless_pairs: int = 0
    """The number of those pairs in which the corners show a drive along the camera's axis."""
    has_reported_resampling: bool = False

    def observe(self, name: str, step: Step, levels: Levels) -> None:
        """Count a pair, and warn of resampling, or if noise or compression prevents a speed."""
        if step.is_resampled and not self.has_reported_resampling:
            self.has_reported_resampling = True
            warn(f"from pair {name} on, {RESAMPLED}")
        if self.is_given or step.is_repeated:
            return
        self.unknown_pairs = self.unknown_pairs + 1 if step.travel.distance_m is None else 0
        camera = step.travel.camera
        faces_road = camera is not None and abs(camera.translation[2]) > MIN_FORWARD_COSINE
        is_roadless = faces_road and step.hints.road is None
        self.roadless_pairs = self.roadless_pairs + is_roadless if self.unknown_pairs else 0
        is_compressed = levels.copied_texture > MIN_COPIED_TEXTURE
        cause = None
        if levels.noisiness and self.unknown_pairs > LEARNING_PAIRS:
            cause = f"{NOISY}. Also, {COMPRESSED}" if is_compressed else NOISY
        elif is_compressed and self.roadless_pairs > LEARNING_PAIRS:
            cause = COMPRESSED
        if cause is not None:
            self.is_given = True
            warn(f"pair {name} and those like it have no speed, because {cause}")
