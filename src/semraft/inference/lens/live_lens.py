"""The distortion of a stream's lens, which is measured while the frames arrive."""

from dataclasses import dataclass

from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.lens.bending import Evidence, examine_pair, with_bending
from semraft.sample import Image, Mask
from semraft.sample.geometry.camera import Camera

FIRST_PAIRS = 4
LATER_STEP = 8
"""After the first pairs, only one pair in this many is examined, because neighbors show the same edges."""
KEPT_FRAC = 0.95
"""The fraction of the earlier evidence that each examined pair keeps."""


@dataclass
class LiveLens:
    """The evidence of a stream's recent pairs for the lens of an assumed camera."""

    assumed: Camera
    fixed: Mask | None
    evidence: Evidence = Evidence()
    candidate: int = 0
    pairs: int = 0

    def observe(self, image1: Image, image2: Image, levels: Levels | None = None) -> Camera | None:
        """Count a pair, and return the new camera if another lens has become clearly better."""
        self.pairs += 1
        if self.pairs > FIRST_PAIRS and self.pairs % LATER_STEP:
            return None
        pair_evidence = examine_pair(self.assumed, image1, image2, self.fixed, levels)
        if pair_evidence.frames:  # A long stop must not erase the evidence.
            self.evidence = self.evidence.plus(pair_evidence, KEPT_FRAC)
        previous_candidate = self.candidate
        self.candidate = self.evidence.choose(previous_candidate)
        return None if self.candidate == previous_candidate else with_bending(self.assumed, self.candidate)

    def restart(self) -> None:
        """Forget the evidence, because another camera may follow a cut. The lens stays until refuted."""
        self.evidence = Evidence()
        self.pairs = 0
