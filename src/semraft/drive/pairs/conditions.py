"""The levels of each pair of an input, and the lens of a pair that has no sequence."""

from dataclasses import dataclass

from semraft.data.frames import FramePair
from semraft.drive.imaging.levels import Levels
from semraft.drive.optics.bending import describe_distortion, is_distortion_unknown
from semraft.drive.optics.pinhole import Pinhole, measure_pinhole
from semraft.drive.scene.picture.quality import measure_apart, measure_picture
from semraft.geometry.camera import Camera
from semraft.geometry.derived import enable_cache
from semraft.sample import required
from semraft.system.notices import inform

FIRST_PAIRS = 3
COMPARED_EVERY = 7
"""After the first pairs, one in this many measures the noise. It is no divisor of an encoder's periods."""


@dataclass
class Conditions:
    """Measures how the pairs of one input were filmed.

    Attributes:
        is_lens_open: Whether the geometry runs without a camera file.
        levels: The levels of the latest pair.
    """

    is_lens_open: bool
    levels: Levels | None
    has_reported_lens: bool = False

    def may_measure_distortion(self, camera: Camera) -> bool:
        """Return whether a camera's distortion is needed, and has been neither stated nor measured."""
        return self.is_lens_open and is_distortion_unknown(camera)

    def find_pinhole(self, pair: FramePair, assumed: Pinhole) -> Pinhole:
        """Return the pinhole of a pair without a sequence, which may show its own lens."""
        if not self.may_measure_distortion(assumed.camera):
            return assumed
        pinhole = measure_pinhole(
            assumed.camera, pair.image1, pair.image2, assumed.fixed, required(self.levels)
        )
        if pinhole is not None and not self.has_reported_lens:
            self.has_reported_lens = True
            inform(f"camera of pair {pair.name}, {describe_distortion(pinhole.camera)}")
        return pinhole or assumed

    def find_levels(self, pair: FramePair, follows: bool) -> Levels:
        """Return the levels of the next pair, which change slowly if it follows the latest pair."""
        enable_cache(pair.image1, pair.image2)
        if not follows or self.levels is None:
            return measure_picture(pair.image1, pair.image2)
        is_compared = self.levels.pairs < FIRST_PAIRS or self.levels.pairs % COMPARED_EVERY == 0
        pair_levels = measure_apart(pair.image1, pair.image2)
        if is_compared or (pair_levels.compression and self.levels.copying is None):
            pair_levels = measure_picture(pair.image1, pair.image2)
        return self.levels.followed_by(pair_levels)
