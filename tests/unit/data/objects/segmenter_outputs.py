"""The two cars as a segmenter's class ids and logits."""

import cv2
import numpy as np
import pytest
import torch

from semraft.data.objects.conversion import to_instances
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, open_for_video


def draw_train_ids(rows_of_road=42):
    """Return the two cars in front of the sky, buildings and the road."""
    street = np.repeat(np.uint8([10, 2, 0]), [80 - rows_of_road, 16, rows_of_road])
    return np.where(CARS, np.uint8(13), street[:, None])


def to_logits(classes, count=19):
    noise = np.random.default_rng(0).uniform(-4, -2, (count, *SIZE))
    return torch.tensor(noise + 8 * (classes == np.arange(count)[:, None, None])).float()


def read(path, image, **options):
    """Save ids or OpenCV's BGR colors, and read their objects."""
    if path.suffix == ".npy":
        np.save(path, image[..., ::-1] if image.shape[-1] == 3 else image)
    else:
        assert cv2.imwrite(str(path), image)
    return open_for_video(path, **options).instances(0, FRAME)


TRAIN_IDS = draw_train_ids()


@pytest.fixture(params=["array", "file"])
def convert(request, tmp_path):
    def convert(array, table=None):
        np.save(tmp_path / "0.npy", np.asarray(array))
        return to_instances(array if request.param == "array" else tmp_path / "0.npy", SIZE, table)

    return convert
