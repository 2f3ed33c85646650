"""The type of intrinsics, rotations and homographies."""

import numpy as np
from jaxtyping import Float

type Matrix = Float[np.ndarray, "3 3"]
