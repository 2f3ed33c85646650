"""The result of a second network for a pair, compared with the first network's result."""

from typing import NamedTuple

import numpy as np

from semraft.inference.writers.class_comparison import ClassComparison
from semraft.ops.class_lists import COMMON_LIST, missing_from
from semraft.sample import ClassList, Estimate, Flow


class Comparison(NamedTuple):
    """The flow of a second network for a pair, and its classes if both networks have a decoder."""

    flow: Flow
    difference_px: np.ndarray
    """The distance (H, W) between the two flows."""
    captions: tuple[str, str]
    """The names of the first and the second network."""
    decoded: ClassComparison | None = None

    def describe(self, largest_px: float) -> str:
        """Return the title for the result of `draw_difference`."""
        return f"difference, yellow = {largest_px:.1f} px; mean {self.difference_px.mean():.2f} px"

    def further_classes(self, first: Estimate) -> ClassList:
        """Return the classes that the legend of the first network lacks."""
        if self.decoded is None:
            return ()
        return missing_from(first.classes or COMMON_LIST, self.decoded.classes)
