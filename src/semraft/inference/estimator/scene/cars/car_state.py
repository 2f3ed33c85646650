"""The entries of the vector that describes one car in one pair of frames.

The road's axes start at the camera, and point to the right, down, and along the camera's path. The car's axes
start on the ground below its middle, and point to its right, down and forward.
"""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float64

type State = Float64[np.ndarray, " 22"]

X, Y, Z = 0, 1, 2
"""The car's position along the road's axes, in meters. `Y` is also the camera's height above that ground."""
PITCH, HEADING, ROLL = 3, 4, 5
"""The car's rotation about those axes, in radians."""
STRETCH, SHEAR = 6, 7
"""The distortion of the scene by a wrong focal length (as a logarithm) and by a wrong principal point."""
TRAVEL = 8
"""The distance that the camera moves, divided by `Y`."""
SLIP, LIFT, SPEED = 9, 10, 11
"""The car's translation over the ground along its own axes, in meters per pair."""
PITCH_RATE, HEADING_RATE, ROLL_RATE = 12, 13, 14
"""The car's rotation about its own axes, in radians per pair."""
FIRST_DIMENSION = 15
"""The remaining entries are the car's dimensions, in standard deviations from their means."""
SIZE = 22

POSITION = slice(X, Z + 1)
MOTION = slice(SLIP, ROLL_RATE + 1)


class KnownCar(NamedTuple):
    """A car as the preceding pair predicts it."""

    state: np.ndarray
    support: float
    """The total weight of the matches that agreed with its fit."""
