"""The fitted cars that one pair of a drive passes to the next."""

from semraft.geometry.car_state import KnownCar
from semraft.video.sequence.pairs.tasks import Task


class TrackedCars:
    """The `CarMemory` of one task. It translates between the numbers of its labels and their tracks."""

    def __init__(self, task: Task) -> None:
        objects = task.rectified.objects
        self._tracks = dict(enumerate([] if objects is None else objects.numbers, start=1))
        self._preceding = task.preceding
        self.by_track: dict[int, KnownCar] = {}
        """The cars for the next pair."""

    def recall(self) -> dict[int, KnownCar]:
        """Wait for the preceding pair, and return its cars that are still labeled."""
        cars = {} if self._preceding is None else self._preceding.result().cars
        return {number: cars[track] for number, track in self._tracks.items() if track in cars}

    def remember(self, cars: dict[int, KnownCar]) -> None:
        """Keep these cars for the next pair. A car that was split from a region has no track."""
        self.by_track = {track: cars[number] for number, track in self._tracks.items() if number in cars}
