"""The labeled objects of each pair, which come from the caller, from files or from a model."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

import numpy as np

from semraft.data.frames import FramePair
from semraft.data.objects.files.file_source import FileSource
from semraft.inference.estimator.inputs import FrameLabels
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.objects.sources import ModelSource, ObjectSource
from semraft.inference.objects.traffic import BUDGET, FAST_BUDGET, KeyFrames, follow_source, follow_traffic
from semraft.inference.stream.classes import ClassTask
from semraft.sample import Image
from semraft.sample.instances import Instances


class LabelFollower:
    """Finds the labeled objects of a sequence, and follows them from frame to frame.

    Args:
        source: The source of each frame's objects.
        independent: Ask the source in every frame, instead of carrying its objects between key frames.
        reads_second: Also read the objects of each pair's second frame, if the user's files have them.
        tracker: The state of the tracker to continue from.
        key_frames: The state of the detector's schedule.
        fast: Run the models on fewer frames and objects.
    """

    def __init__(
        self,
        source: ObjectSource | None,
        independent: bool,
        reads_second: bool,
        tracker: dict[str, np.ndarray],
        key_frames: KeyFrames,
        fast: bool,
    ) -> None:
        self.source = source
        self.independent = independent
        self.reads_second = reads_second
        self.tracker = Tracker.from_state(tracker)
        self.key_frames = key_frames
        self.budget = FAST_BUDGET if fast else BUDGET

    def find(
        self,
        pair: FramePair,
        image: Image,
        detections: Instances | None,
        classes: ClassTask | None,
        upcoming: Sequence[Observation],
        outlook: Outlook,
    ) -> FrameLabels:
        """Return the labels of a pair, in the pixels of `image`, which may be its reduced first frame.

        The caller's `detections` take precedence over the source's.
        """
        source = self.source
        tracker = self.tracker
        if detections is not None or (source is None and tracker.tracks):
            objects = tracker.update(image, detections)
        elif source is None:
            return FrameLabels()
        elif isinstance(source, DecoderSource):
            # The average needs the preceding pair's flow, and waiting for it would serialize the workers.
            probabilities = None if classes is None else classes.probabilities1
            objects = tracker.update(image, source.find_objects(image, outlook.fixed, probabilities))
        elif self.independent:
            objects = tracker.update(image, source.instances(pair.source, pair.image1))
        elif isinstance(source, ModelSource) and source.follows_traffic:
            following = takewhile(lambda seen: seen.follows, upcoming)
            later = ((seen.pair.tracked_image, seen.outlook) for seen in following)
            objects, self.key_frames = follow_traffic(
                source, tracker, self.key_frames, image, outlook, self.budget, later
            )
        else:
            objects = follow_source(source, tracker, pair.source, pair.image1, image)
        carried = frozenset(objects.numbers) - self.tracker.outlined
        # A user's mask is exact until it is carried.
        is_detected = isinstance(self.source, ModelSource | DecoderSource)
        numbered = enumerate(objects.numbers, 1)
        incomplete = frozenset(at for at, number in numbered if is_detected or number in carried)
        objects2 = None
        if self.reads_second and isinstance(self.source, FileSource) and pair.file2 is not None:
            objects2 = self.source.read_second(pair.file2, pair.image2.shape)
        return FrameLabels(objects, carried, incomplete, objects2)

    def carry(self, seen: Observation) -> None:
        """Let the motions of the tracks carry the labels to the next frame, unless a cut ends them."""
        if seen.motion.is_cut:
            self.tracker.reset()
        elif seen.objects is not None and seen.is_in_drive:
            readings = dict(zip(seen.objects.numbers, seen.readings, strict=True))
            parked = frozenset(number for number, reading in readings.items() if reading.moves is False)
            self.key_frames = replace(self.key_frames, parked=parked)
            bodies = {
                number: reading.matched or reading.expected_body
                for number, reading in readings.items()
                if reading.expected_body is not None
            }
            self.tracker.expect(bodies, seen.tracking.camera)
