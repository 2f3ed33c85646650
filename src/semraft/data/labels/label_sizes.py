"""Labels that have another resolution than their frame, as many segmenters predict them."""

import numpy as np

MIN_LABEL_WIDTH = 16
"""A narrower array is a table of numbers, and is never enlarged to a frame."""
MIN_SCALE = 1.1
"""Labels whose size is closer to the frame's are more likely cropped, padded, or made for another frame."""
RESIZE_THEM = (
    "undo any cropping or padding of the labels, and resize them to their frames with nearest-neighbor "
    "interpolation"
)


def has_same_aspect(label_size: tuple[int, ...], frame_size: tuple[int, ...]) -> bool:
    """Return whether one size is the other one scaled, up to rounding."""
    return abs(label_size[1] * frame_size[0] / frame_size[1] - label_size[0]) <= max(0.02 * label_size[0], 1)


def require_same_aspect(label_size: tuple[int, ...], frame_size: tuple[int, ...]) -> None:
    """Raise a ValueError if labels of `label_size` cannot be scaled to a frame."""
    if not has_same_aspect(label_size, frame_size):
        raise ValueError(
            f"is {label_size[1]}x{label_size[0]} (width x height), but the frame is "
            f"{frame_size[1]}x{frame_size[0]}, which has a different aspect ratio: undo the cropping, "
            "padding or stretching of the labels"
        )


def resize_labels(labels: np.ndarray, size: tuple[int, ...]) -> np.ndarray:
    """Scale an image of ids or a mask to a frame of the same aspect ratio, without mixing its values."""
    if labels.shape == size[:2]:
        return labels
    if labels.shape[1] < MIN_LABEL_WIDTH:
        raise ValueError(f"has only {labels.shape[1]} columns, so it is not an image of labels")
    require_same_aspect(labels.shape, size)
    rows, columns = ((2 * np.arange(size[at]) + 1) * labels.shape[at] // (2 * size[at]) for at in (0, 1))
    return np.asarray(labels[rows[:, None], columns])


def is_rescaled(label_size: tuple[int, ...], frame_size: tuple[int, ...]) -> bool:
    """Return whether labels of `label_size` show a whole frame at a clearly different resolution."""
    scale = max(label_size[1] / frame_size[1], frame_size[1] / label_size[1])
    return scale >= MIN_SCALE and label_size[1] >= MIN_LABEL_WIDTH and has_same_aspect(label_size, frame_size)
