"""The classes of the frames of a sequence, with their probabilities averaged along the flow."""

from concurrent.futures import Future
from dataclasses import dataclass, replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.models.network import FlowNetwork
from semraft.models.running.segmentation import ClassScores, class_probabilities, to_labels
from semraft.models.running.settings import Settings
from semraft.ops.warp import match_positions
from semraft.sample import Estimate, Flow, Image
from semraft.sample.geometry.sizes import reduced_size, resize, resize_flow, shrink

MEMORY = 0.85
"""The weight of a frame relative to the next frame, where the flow matches their colors exactly."""
COLOR_TOLERANCE = 30.0
"""The color difference along the flow, in gray levels, at which that weight has fallen to 1/e of it."""
WINDOW_PX = 5
"""The side of the window over which the color difference is averaged."""
INVERSION_STEPS = 3
"""The number of fixed-point iterations that turn the forward flow into the backward flow."""
MAX_PIXELS = 600_000
"""Larger probability maps are reduced to this size for the average."""


@dataclass(frozen=True)
class FrameClasses:
    """The result for one frame, which the pair that ends with it passes to the pair that starts with it."""

    labels: np.ndarray
    sums: np.ndarray | None
    """The weighted sum of the probabilities of this frame and of earlier frames, if they are averaged."""


class ClassTask(NamedTuple):
    """What `ClassFollower.solve` needs for one pair."""

    pair: FramePair
    first: Future[FrameClasses | None] | None
    """The `second` of the preceding task, if that pair ends with this pair's first frame."""
    second: Future[FrameClasses | None]
    """Its result is None if the pair has failed."""
    probabilities1: ClassScores | None = None
    probabilities2: ClassScores | None = None


class ClassFollower:
    """Segments each frame of a sequence once.

    Args:
        averages: Average the probabilities along the flow.
        gives_objects: Segment the frames in `prepare`, because their objects are needed before their flow.
        latest: The classes of the last frame so far, to continue from.
    """

    def __init__(
        self,
        network: FlowNetwork,
        settings: Settings,
        averages: bool,
        gives_objects: bool,
        latest: FrameClasses | None,
    ) -> None:
        self._network = network
        self._settings = settings
        self._averages = averages
        self._gives_objects = gives_objects
        self._probabilities: ClassScores | None = None
        self._latest: Future[FrameClasses | None] = Future()
        self._latest.set_result(latest)

    def prepare(self, pair: FramePair, is_consecutive: bool) -> ClassTask:
        """Link a pair to the preceding pair."""
        task = ClassTask(pair, self._latest if is_consecutive else None, Future())
        if self._gives_objects:
            first = self._segment(pair.image1, self._probabilities if is_consecutive else None)
            self._probabilities = self._segment(pair.image2)
            task = task._replace(probabilities1=first, probabilities2=self._probabilities)
        self._latest = task.second
        return task

    def solve(self, task: ClassTask, estimate: Estimate, is_cut: bool) -> Estimate:
        """Add the classes to a pair's estimate. This waits for the preceding task."""
        pair = task.pair
        scores = self._segment(pair.image2, task.probabilities2)
        first = None if task.first is None else task.first.result()
        if first is None:
            first = self._decide(self._segment(pair.image1, task.probabilities1), pair.image1)
        if first.sums is not None and not is_cut:
            scores = _reduce(scores) + carry_scores(first.sums, pair.image1, pair.image2, estimate.flows[-1])
        second = self._decide(scores, pair.image2)
        task.second.set_result(second)
        # The caller may change the arrays of the result.
        return replace(
            estimate,
            labels1=first.labels.copy(),
            labels2=second.labels.copy(),
            classes=self._network.class_list,
        )

    def _segment(self, image: Image, known: ClassScores | None = None) -> ClassScores:
        return class_probabilities(self._network, image, self._settings) if known is None else known

    def _decide(self, scores: ClassScores, image: Image) -> FrameClasses:
        return FrameClasses(to_labels(scores, image.shape), _reduce(scores) if self._averages else None)


def _reduce(scores: ClassScores) -> ClassScores:
    """Halve the resolution until the maps have at most `MAX_PIXELS`."""
    while scores[0].size > MAX_PIXELS:
        half = reduced_size(scores.shape[1:], scores[0].size / 4, min_side_px=1)
        scores = np.stack([resize(score, half) for score in scores])
    return scores


def carry_scores(scores: ClassScores, image1: Image, image2: Image, flow: Flow) -> ClassScores:
    """Move the scores of image 1 along the flow to image 2, and weight them by how well the colors match.

    A pixel that has entered the frame gets zero, and one that was covered or has a wrong flow gets little.
    """
    size = scores.shape[1:]
    if not np.isfinite(flow).all():
        return np.zeros_like(scores)
    forward = resize_flow(np.ascontiguousarray(flow), size)
    x, y = match_positions(-forward)
    for _ in range(INVERSION_STEPS):
        x, y = match_positions(-cv2.remap(forward, x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE))
    expected = cv2.remap(shrink(image1, size), x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
    difference = cv2.cvtColor(cv2.absdiff(expected, shrink(image2, size)), cv2.COLOR_RGB2GRAY)
    mismatch = cv2.blur(difference.astype(np.float32), (WINDOW_PX, WINDOW_PX)) / COLOR_TOLERANCE
    weight = MEMORY * np.exp(-np.square(mismatch))
    return np.stack([weight * cv2.remap(score, x, y, cv2.INTER_LINEAR) for score in scores])
