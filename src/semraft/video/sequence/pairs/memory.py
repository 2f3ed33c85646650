"""The moving objects and the fitted cars that one pair of a drive passes to the next."""

import numpy as np

from semraft.geometry.car_state import KnownCar
from semraft.geometry.memory import KnownObject
from semraft.video.sequence.pairs.tasks import Task


class TaskMemory:
    """The `Memory` of one task. It translates between the numbers of its labels and their tracks."""

    def __init__(self, task: Task) -> None:
        objects = task.rectified.objects
        self._tracks = dict(enumerate([] if objects is None else objects.numbers, start=1))
        self._task = task
        self.on_object: np.ndarray | None = None
        self.cars_by_track: dict[int, KnownCar] = {}

    def recall_objects(self) -> tuple[KnownObject, ...]:
        return self._task.incoming.objects.result()

    def remember_objects(self, objects: tuple[KnownObject, ...]) -> None:
        self._task.outgoing.objects.set_result(objects)

    def recall_cars(self) -> dict[int, KnownCar]:
        cars = self._task.incoming.handover.result().cars
        return {number: cars[track] for number, track in self._tracks.items() if track in cars}

    def remember_cars(self, cars: dict[int, KnownCar]) -> None:
        # A car that was split from a region has no track.
        self.cars_by_track = {track: cars[number] for number, track in self._tracks.items() if number in cars}
