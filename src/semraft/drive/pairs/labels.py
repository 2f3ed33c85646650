"""The labeled objects of each pair, which come from the caller, from files or from a model."""

from semraft.data.frames import FramePair
from semraft.drive.objects.facts import CameraFacts, Outlook
from semraft.drive.objects.reading import Reading
from semraft.drive.objects.tracks import follow_objects
from semraft.drive.pairs.classes import ClassTask
from semraft.drive.pairs.tasks import StepsState, Task
from semraft.geometry.camera import Camera
from semraft.inference.decoder_objects import DecoderSource
from semraft.inference.objects import Instances, ObjectSource, Tracker
from semraft.inference.objects.readers.file_source import FileSource
from semraft.inference.objects.sources import ModelSource
from semraft.inference.objects.traffic import follow_source, follow_traffic


class LabelFollower:
    """Finds the labeled objects of a sequence, and follows them from frame to frame.

    Args:
        source: The source of each frame's objects.
        independent: Ask the source in every frame, instead of carrying its objects between key frames.
        state: The state to continue from.
    """

    def __init__(self, source: ObjectSource | None, independent: bool, state: StepsState) -> None:
        self.source = source
        self.independent = independent
        self.tracker = Tracker.from_state(state.labeled)
        self.tracks = state.labeled_tracks
        self.key_frames = state.key_frames

    def find(
        self, pair: FramePair, detections: Instances | None, outlook: Outlook, classes: ClassTask | None
    ) -> Instances | None:
        """Return the objects of a pair's first frame. The caller's `detections` take precedence."""
        if detections is not None or (self.source is None and self.tracker.tracks):
            return self.tracker.update(pair.image1, detections)
        if self.source is None:
            return None
        if isinstance(self.source, DecoderSource):
            # The average needs the preceding pair's flow, and waiting for it would serialize the workers.
            probabilities = None if classes is None else classes.probabilities1
            instances = self.source.find_objects(pair.image1, outlook.fixed, probabilities)
            return self.tracker.update(pair.image1, instances)
        if self.independent:
            return self.tracker.update(pair.image1, self.source.instances(pair.source, pair.image1))
        if isinstance(self.source, ModelSource) and self.source.follows_traffic:
            objects, self.key_frames = follow_traffic(
                self.source, self.tracker, self.key_frames, pair.image1, outlook
            )
            return objects
        return follow_source(self.source, self.tracker, pair.source, pair.image1)

    def follow(
        self, pair: FramePair, objects: Instances, facts: CameraFacts, camera: Camera
    ) -> list[Reading]:
        """Update the tracks of the labeled objects, whose motions then carry the labels to the next frame."""
        facts = facts._replace(carried=frozenset(objects.numbers) - self.tracker.outlined)
        readings, self.tracks = follow_objects(self.tracks, objects, (pair.image1, pair.image2), facts)
        if not facts.is_repeated:
            numbered = zip(objects.numbers, readings, strict=True)
            bodies = {
                number: reading.matched or reading.expected_body
                for number, reading in numbered
                if reading.expected_body is not None
            }
            self.tracker.expect(bodies, camera)
        return readings

    def find_incomplete(self, objects: Instances) -> frozenset[int]:
        """Return the objects that a model has outlined or the tracker has carried. A user's mask is exact."""
        exact = () if isinstance(self.source, ModelSource | DecoderSource) else self.tracker.outlined
        return frozenset(at for at, number in enumerate(objects.numbers, 1) if number not in exact)

    def read_second(self, task: Task) -> Instances | None:
        """Return the rectified objects of a pair's second image, if the user's files have them."""
        pair = task.pair
        if not isinstance(self.source, FileSource) or pair.file2 is None:
            return None
        instances = self.source.read_second(pair.file2, pair.image2.shape)
        return None if instances is None else task.rectified.pinhole.rectify_objects(instances)
