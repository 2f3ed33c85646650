"""What one pair of a sequence passes to the scene estimation of the next."""

from typing import NamedTuple, Protocol, runtime_checkable

import numpy as np

from semraft.drive.scene.cars.car_state import KnownCar


class KnownObject(NamedTuple):
    """A moving object as the preceding pair predicts it, in the pixels at which the pairs are matched."""

    points: np.ndarray
    """The x and y (2, N) of a grid that covers it in image 1."""
    flow: np.ndarray
    """The flow (2, N) of these points, without the camera's rotation."""


@runtime_checkable
class Memory(Protocol):
    """The link between consecutive pairs. Recalling waits until the preceding pair has remembered."""

    on_object: np.ndarray | None
    """The scene estimation leaves `Proposals.on_object` here. It covers the image without black bars."""
    on_wall: np.ndarray | None
    """The result of `find_walls`, on the same grid."""

    def recall_objects(self) -> tuple[KnownObject, ...]:
        """Return the moving objects of the preceding pair."""

    def remember_objects(self, objects: tuple[KnownObject, ...]) -> None:
        """Pass these objects to the next pair."""

    def recall_cars(self) -> dict[int, KnownCar]:
        """Return the cars of the preceding pair, by their numbers in the present pair's labels."""

    def remember_cars(self, cars: dict[int, KnownCar]) -> None:
        """Keep these cars for the next pair."""
