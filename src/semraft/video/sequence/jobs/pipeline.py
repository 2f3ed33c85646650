"""The pairs of one input on their way to the workers, with a look ahead at the camera and its mounting."""

import math
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

from semraft.config.label_models import warn_of_untracked
from semraft.data.frames import FramePair
from semraft.drive.camera.follower import ENOUGH_PAIRS, WARM_UP_PAIRS
from semraft.geometry.camera import Camera
from semraft.inference.decoder_objects import open_network_objects
from semraft.inference.settings import Settings
from semraft.models.network import FlowNetwork
from semraft.system.notices import inform
from semraft.video.sequence.calibration.automatic import find_camera
from semraft.video.sequence.calibration.footage import Footage
from semraft.video.sequence.feed.feed import Feed
from semraft.video.sequence.jobs.clips import Clip
from semraft.video.sequence.jobs.job_options import JobOptions
from semraft.video.sequence.jobs.steps import Steps, StepsState, Task
from semraft.video.sequence.scheduling.workers import (
    WAITING_CARRIED_TASKS,
    WAITING_TASKS,
    Given,
    Result,
    choose_workers,
    map_in_order,
)


class Pipeline:
    """What a job and `predict_video` have in common.

    Args:
        settings: The settings of each pair.
        size: The height and width of the first frame.

    Attributes:
        is_drive: Whether each pair uses the pairs before it.
        source: The objects of the frames.
    """

    def __init__(
        self, network: FlowNetwork, clip: Clip, options: JobOptions, settings: Settings, size: tuple[int, ...]
    ) -> None:
        self.network = network
        self.clip = clip
        self.options = options
        self.settings = settings
        self.size = size
        has_neighbors = clip.frame_pairs.count > 1 or not self._is_single_pair(clip.sequences[0])
        self.is_drive = settings.finish == "rigid" and not options.independent and has_neighbors
        self.source = None
        if options.objects:
            frames = clip.frames(size)
            self.source = open_network_objects(
                network, settings, options.objects, frames, options.object_options, self.is_drive
            )
            if clip.frame_pairs.count > 1:
                inform(f"objects of {clip.name}: {self.source.description}")
            if options.independent:
                warn_of_untracked(self.source.skipped, frames.used)

    def open_steps(self, state: StepsState) -> Steps:
        """Return the steps of the network, which continue from a state."""
        options = self.options
        outputs = options.head_outputs
        feed = Feed(
            self.network, options, self.settings, self.source, outputs, options.needs_backward, state.feed
        )
        return Steps(feed, state)

    def count_workers(self) -> int:
        """Return the number of pairs to solve at once, or 0 if the cores share the work of one pair."""
        options = self.options
        # A warm start needs the result of the preceding pair.
        if self.clip.frame_pairs.count == 1 or options.start == "previous":
            return 0
        jobs = options.jobs if isinstance(options.jobs, int) else 1
        return choose_workers(self.network, math.prod(self.size), options.workers, jobs, options.max_side)

    def prepare(
        self,
        pairs: Iterable[FramePair],
        network_steps: Sequence[Steps],
        report_camera: Callable[[Camera], None],
        sequence_start: int = -1,
    ) -> Iterator[list[Task]]:
        """Yield each pair's task for each network. A new sequence first learns its camera and the mounting.

        `sequence_start` is the first pair of the sequence that the steps already follow.
        """
        for pair in pairs:
            sequence = self.clip.sequence_of(pair)
            if sequence.start != sequence_start:
                sequence_start = sequence.start
                camera = find_camera(self.clip, pair, self.options, self.is_drive, self.source)
                report_camera(camera)
                for steps in network_steps:
                    steps.feed.use_camera(camera)
                    if steps.feed.is_drive:
                        self._warm_up(steps, pair, sequence)
            is_single_pair = self._is_single_pair(sequence)
            yield [steps.prepare(pair, is_single_pair) for steps in network_steps]

    def map_in_order(
        self, solve: Callable[[Given], Result], tasks: Iterable[Given], workers: int
    ) -> Generator[Result, None, None]:
        """Solve the prepared tasks in the workers, and yield the results in order. Close it after use."""
        waiting = WAITING_CARRIED_TASKS if self.settings.fast else WAITING_TASKS
        return map_in_order(solve, tasks, workers, self.network, waiting)

    def _is_single_pair(self, sequence: range) -> bool:
        """Return whether a sequence has no second pair, also outside the selected frames."""
        return len(sequence) <= 1 and len(Footage.of(self.clip, sequence, beyond_cut=True).available) <= 1

    def _warm_up(self, steps: Steps, first_pair: FramePair, sequence: range) -> None:
        footage = Footage.of(self.clip, sequence, beyond_cut=True)
        start = footage.chosen.start + self.clip.index_of(first_pair) - sequence.start
        later_pairs = () if self._is_single_pair(sequence) else footage.read_consecutive(start, WARM_UP_PAIRS)
        steps.warm_up(later_pairs, footage.read_earlier(start, ENOUGH_PAIRS))
