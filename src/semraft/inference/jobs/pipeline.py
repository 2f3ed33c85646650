"""The pairs of one input on their way to the workers, with a look ahead at the camera and its mounting."""

import math
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing

from semraft.config.label_models import warn_of_untracked
from semraft.data.frames import FramePair
from semraft.data.frames.scene_change import is_scene_change
from semraft.inference.estimator.camera.follower import ENOUGH_PAIRS, WARM_UP_PAIRS
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.scheduling.workers import (
    WAITING_CARRIED_TASKS,
    WAITING_DETECTED_TASKS,
    WAITING_TASKS,
    choose_workers,
    map_in_order,
)
from semraft.inference.jobs.steps import Observed, Steps, StepsState, Task
from semraft.inference.lens.calibration.automatic import find_camera
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.network_objects import open_network_objects
from semraft.inference.objects.sources import ModelSource, ObjectSource
from semraft.inference.objects.traffic import MAX_INTERVAL_S
from semraft.inference.stream.feed import Feed
from semraft.models.inputs import MIN_SIZE_PX
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.settings import Settings
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks
from semraft.sample import required
from semraft.sample.geometry.camera import Camera
from semraft.system.notices import inform

MAX_WAITING_PIXELS = 72 * 1920 * 1080
"""The detector looks ahead through at most so many pixels, because their frames stay in the memory."""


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
        _require_size(clip.name, size)
        self.network = network
        self.clip = clip
        self.options = options
        self.settings = settings
        self.size = size
        has_neighbors = clip.frame_pairs.count > 1 or not self._is_single_pair(clip.sequences[0])
        self.is_drive = settings.finish == "rigid" and not options.independent and has_neighbors
        self.source: ObjectSource | None = None
        if options.objects == "detect":  # `observe` loads the models.
            device = reference_tensor(network).device
            self.source = ModelSource(options.object_options, device, self.is_drive)
        elif options.objects:
            frames = clip.frames(size)
            self.source = open_network_objects(
                network, settings, options.objects, frames, options.object_options, self.is_drive
            )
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

    def observe(
        self,
        pairs: Iterable[FramePair],
        network_steps: Sequence[Steps],
        report_camera: Callable[[Camera], None],
        sequence_start: int = -1,
    ) -> Iterator[list[Observed]]:
        """Yield each pair as each network's steps see it. A new sequence or scene first learns its camera.

        Meanwhile, a spare core loads the detector. `sequence_start` is the first pair of the sequence that
        the steps already follow.
        """
        is_first = True
        for pair in pairs:
            _require_size(pair.name, pair.image1.shape)
            sequence = self.clip.sequence_of(pair)
            with joining_side_tasks():
                loading = SideTask(self._report_objects) if is_first and self.source else None
                if sequence.start != sequence_start:
                    sequence_start = sequence.start
                    camera = find_camera(self.clip, pair, self.options, self.is_drive, self.source)
                    report_camera(camera)
                    for steps in network_steps:
                        steps.feed.use_camera(camera)
                        self._warm_up(steps, pair, sequence)
                elif network_steps[0].was_cut and not is_scene_change(pair.image1, pair.image2):
                    for steps in network_steps:
                        self._warm_up(steps, pair, sequence, is_new_scene=True)
                if loading is not None:
                    loading.result()
            is_first = False
            is_single_pair = self._is_single_pair(sequence)
            yield [steps.observe(pair, is_single_pair) for steps in network_steps]

    def solve_in_order[Result](
        self,
        solve: Callable[[tuple[int, list[Task]]], Result],
        observed: Iterable[list[Observed]],
        network_steps: Sequence[Steps],
        workers: int,
    ) -> Generator[Result]:
        """Track and solve the pairs in other threads, and yield the results in order. Close it after use.

        `solve` gets the number of a pair among the `observed` ones, and its task for each network.
        """

        def track(window: list[list[Observed]]) -> list[Task]:
            return [
                steps.track(first, later) for steps, first, *later in zip(network_steps, *window, strict=True)
            ]

        follows_traffic = isinstance(self.source, ModelSource) and self.source.follows_traffic
        windows = _look_ahead(observed, MAX_INTERVAL_S if follows_traffic else 0)
        # The detector has its own thread, so that the other pairs move on while it sees a key frame.
        trackers = min(workers, 1) if isinstance(self.source, ModelSource) else 0
        ahead = min(WAITING_DETECTED_TASKS, MAX_WAITING_PIXELS // (2 * math.prod(self.size)) + 1)
        tasks = map_in_order(track, windows, trackers, self.network, ahead, torch_frac=0.5)
        waiting = WAITING_TASKS
        if self.settings.fast:
            waiting = ahead if trackers else WAITING_CARRIED_TASKS
        with closing(tasks):
            yield from map_in_order(solve, enumerate(tasks), workers, self.network, waiting)

    def _report_objects(self) -> None:
        description = required(self.source).description
        if self.clip.frame_pairs.count > 1:
            inform(f"objects of {self.clip.name}: {description}")

    def _is_single_pair(self, sequence: range) -> bool:
        """Return whether a sequence has no second pair, also outside the selected frames."""
        return len(sequence) <= 1 and len(Footage.of(self.clip, sequence, beyond_cut=True).available) <= 1

    def _warm_up(
        self, steps: Steps, first_pair: FramePair, sequence: range, is_new_scene: bool = False
    ) -> None:
        if not steps.feed.is_drive:
            return
        footage = Footage.of(self.clip, sequence, beyond_cut=True)
        start = footage.chosen.start + self.clip.index_of(first_pair) - sequence.start
        later_pairs = () if self._is_single_pair(sequence) else footage.read_consecutive(start, WARM_UP_PAIRS)
        steps.warm_up(
            first_pair, later_pairs, () if is_new_scene else footage.read_earlier(start, ENOUGH_PAIRS)
        )


def _look_ahead(observed: Iterable[list[Observed]], span_s: float) -> Iterator[list[list[Observed]]]:
    """Yield each pair together with those that follow it, up to the first that starts `span_s` later."""
    window: list[list[Observed]] = []
    starts_s = [0.0]
    for pairs in observed:
        window.append(pairs)
        starts_s.append(starts_s[-1] + pairs[0].seen.outlook.duration_s)
        max_pairs = MAX_WAITING_PIXELS / math.prod(pairs[0].frames.image1.shape[:2])
        while window and (starts_s[-2] - starts_s[0] >= span_s or len(window) > max_pairs):
            yield window.copy()
            del window[0], starts_s[0]
    yield from (window[at:] for at in range(len(window)))


def _require_size(name: str, size: tuple[int, ...]) -> None:
    if min(size[:2]) < MIN_SIZE_PX:
        raise ValueError(
            f"{name}: the frames are {size[1]}x{size[0]}, but each side needs at least {MIN_SIZE_PX} px: "
            "enlarge them"
        )
