"""The EXIF orientation, which tells a viewer how to turn the stored pixels of a photograph.

Source: CIPA DC-008 (Exif), tag 274. The value 1 means upright, and 5 to 8 swap the height and the width.
"""

import struct

import numpy as np
from PIL import ExifTags, Image

UPRIGHT = 1


def orientation_in(exif: bytes) -> int:
    """Return the orientation in a block of EXIF data. Without a valid tag, it is 1."""
    if not exif:
        return UPRIGHT
    tags = Image.Exif()
    try:
        tags.load(exif)
        value = tags.get(ExifTags.Base.Orientation)
    except SyntaxError, ValueError, OSError, struct.error:
        return UPRIGHT  # Viewers show such a photograph as it is stored.
    return value if isinstance(value, int) and 1 <= value <= 8 else UPRIGHT


def turn_upright(image: np.ndarray, orientation: int) -> np.ndarray:
    """Turn and mirror the stored pixels of an image as a viewer does."""
    if orientation in (2, 3, 7, 8):
        image = image[:, ::-1]
    if orientation in (3, 4, 6, 7):
        image = image[::-1]
    return np.ascontiguousarray(image.swapaxes(0, 1) if orientation > 4 else image)


def upright_size(stored: tuple[int, int], orientation: int) -> tuple[int, int]:
    """Return the height and width of an image after `turn_upright`."""
    return stored[::-1] if orientation > 4 else stored
