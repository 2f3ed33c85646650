"""The parts of `estimator.step.step` for several pairs at once.

`observe`, `track` and `conclude` each see the pairs in order. `solve` does most of the work in any thread,
and waits for the preceding pair only where a stage needs its part of the state.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from semraft.data.frames import FramePair
from semraft.inference.estimator.description import describe_motions
from semraft.inference.estimator.observation import Observation, follow_labels, warm_up
from semraft.inference.estimator.state import Link, Observer, State
from semraft.inference.estimator.step import estimate_flow, observe
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.estimator.tracking.tracks import ObjectTracks
from semraft.inference.stream.feed import FedPair, Feed, FeedState
from semraft.sample import Estimate


@dataclass(frozen=True)
class StepsState:
    """What a job saves to continue after a pair."""

    estimator: State = State()
    feed: FeedState = FeedState()


class Observed(NamedTuple):
    """A pair with its ego-motion, and the observer before and after it."""

    frames: FramePair
    """The frames at their own size, whereas `seen` may have reduced ones."""
    seen: Observation
    earlier: Observer
    observer: Observer


class Task(NamedTuple):
    """An observed pair, with the states that its observation has left."""

    pair: FramePair
    fed: FedPair
    seen: Observation
    observer: Observer
    tracks: ObjectTracks
    feed_state: FeedState
    incoming: Link
    outgoing: Link

    @property
    def zoom(self) -> float:
        """The width of the frames divided by the width of the results. See `Feed.reduce`."""
        return float(self.pair.image1.shape[1] / self.seen.pair.frames.image1.shape[1])

    def release(self) -> None:
        """Let the next task continue, also if this task has failed. It would otherwise wait forever."""
        self.outgoing.close()
        if self.fed.classes is not None and not self.fed.classes.second.done():
            self.fed.classes.second.set_result(None)


class Steps:
    """Predicts the pairs of one input.

    Attributes:
        state: The state after the last pair that was concluded. The feed must continue from it too.
    """

    def __init__(self, feed: Feed, state: StepsState = StepsState()) -> None:
        self.feed = feed
        self.state = state
        self._observer = state.estimator.observer
        self._tracks = state.estimator.tracks
        self._last_link = Link().close(state.estimator)

    @property
    def was_cut(self) -> bool:
        """Whether the last observed pair is a cut, so that the next pair begins another scene."""
        return self._observer.was_cut

    def warm_up(
        self, first: FramePair, pairs: Iterable[FramePair], earlier: Iterable[FramePair] = ()
    ) -> None:
        """Start a sequence with a look at its pairs from the first on, and at those before them."""
        pairs, earlier = map(self.feed.reduce, pairs), map(self.feed.reduce, earlier)
        self._observer = warm_up(self._observer, self.feed.to_drive_pair(first), pairs, earlier)

    def observe(self, frames: FramePair, is_single_pair: bool = False) -> Observed:
        """Follow the camera through the next pair. A single pair has no other in its sequence."""
        earlier = self._observer
        pair = self.feed.to_drive_pair(frames, is_single_pair)._replace(is_pipelined=True)
        seen, self._observer = observe(earlier, pair)
        self.feed.note_observation(seen)
        return Observed(frames, seen, earlier, self._observer)

    def track(self, observed: Observed, upcoming: Sequence[Observed] = ()) -> Task:
        """Follow the labeled objects through the next pair. A detector may look at the `upcoming` pairs."""
        frames, seen, earlier, observer = observed
        labels = self.feed.labels
        fed = self.feed.open_pair(earlier, seen.pair, frames, [later.seen for later in upcoming])
        seen, self._tracks = follow_labels(self._tracks, seen, fed.find_labels(seen.outlook))
        labels.carry(seen)
        feed_state = FeedState(seen.pair.pinhole.camera, labels.tracker.state(), labels.key_frames)
        incoming, self._last_link = self._last_link, Link()
        return Task(frames, fed, seen, observer, self._tracks, feed_state, incoming, self._last_link)

    def solve(self, task: Task) -> Estimate:
        """Predict a pair. This waits for the preceding task, which must have been started before."""
        try:
            predict_flow = self.feed.flow_source(task.fed)
            estimate = estimate_flow(task.incoming, task.outgoing, task.seen, predict_flow)
            return self.feed.add_classes(task.fed, task.seen, estimate)
        finally:
            task.release()

    def conclude(self, task: Task, estimate: Estimate) -> list[ObjectMotion]:
        """Advance `state`, and return the motions of all objects."""
        motions, discovered = describe_motions(self.state.estimator, task.seen, estimate)
        self.feed.note_flow(estimate)
        classes = None if task.fed.classes is None else task.fed.classes.second.result()
        self.state = StepsState(
            task.outgoing.to_state(task.observer, task.tracks, discovered),
            replace(task.feed_state, classes=classes, start=self.feed.start),
        )
        return motions
