"""Photographs with an EXIF orientation."""

import numpy as np
from PIL import Image, ImageOps

from tests.unit.data.streets import frame


def save_photograph(path, orientation):
    """Write an image, and return it as a viewer shows it."""
    exif = Image.Exif()
    exif.endian = "<>"[orientation % 2]
    exif[274] = orientation
    Image.fromarray(frame(0)).save(path, exif=exif, lossless=True, subsampling=0)
    with Image.open(path) as image:
        return np.array(ImageOps.exif_transpose(image))
