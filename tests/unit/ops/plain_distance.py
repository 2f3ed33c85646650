"""The slow reference of the distance transform."""

import numpy as np


def slow_distance(labels: np.ndarray, ignore: int = 255) -> np.ndarray:
    """Compute the distance to the nearest boundary pixel with loops."""
    height, width = labels.shape
    boundary = []
    for i in range(height):
        for j in range(width):
            for k, m in ((i - 1, j), (i + 1, j), (i, j - 1), (i, j + 1)):
                if not (0 <= k < height and 0 <= m < width) or ignore in (labels[i, j], labels[k, m]):
                    continue
                if labels[i, j] != labels[k, m]:
                    boundary.append((i, j))
    rows, columns = np.mgrid[:height, :width]
    return np.min([np.hypot(rows - i, columns - j) for i, j in boundary], axis=0)
