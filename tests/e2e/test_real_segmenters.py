"""A segmenter's scores on real streets give the results of their labels."""

import cv2
import numpy as np
import pytest

import semraft
from tests.helpers import REAL_DATA, needs_real_data

pytestmark = [needs_real_data, pytest.mark.slow]
TRAIN_IDS_OF_CAMVID = np.uint8([10, 2, 5, 0, 1, 8, 7, 4, 13, 11, 12, 3])
"""A segmenter has no void class, so void pixels become a wall."""


def test_a_stream_runs_through_a_sequence_of_camvid():
    stream = semraft.Stream(semraft.load(), fast=True)
    names = set()
    has_car = []
    for file in sorted((REAL_DATA / "camvid/train").glob("0006R0_*")):
        labels = cv2.imread(str(REAL_DATA / f"camvid/trainannot/{file.stem}.png"), cv2.IMREAD_GRAYSCALE)
        classes = TRAIN_IDS_OF_CAMVID[labels[::2, ::2]]
        logits = np.where(classes == np.arange(19)[:, None, None], 7.3, -2.2)
        has_car.append(13 in classes)
        if result := stream.push(semraft.read_image(file)[::2, ::2], logits):
            names.update(one.class_name for one in result.objects if one.class_name)
    assert not all(has_car)
    assert {"car", "person"} <= names <= {"car", "person", "rider"}


def test_probabilities_give_the_flow_of_their_mask_on_kitti(rng):
    model = semraft.load()
    kitti = semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs")
    assert len(kitti) == 6
    for pair in kitti:
        noise = cv2.resize(rng.normal(size=(6, 12)), pair.valid.shape[::-1], interpolation=cv2.INTER_CUBIC)
        logits = cv2.GaussianBlur(np.where(pair.instances1, 6.0, -4.0), (0, 0), 2) + noise
        scores = np.float32(1 / (1 + np.exp(-logits)))
        found = semraft.predict(model, pair.image1, pair.image2, objects=scores, fast=True)
        expected = semraft.predict(model, pair.image1, pair.image2, objects=scores > 0.5, fast=True)
        np.testing.assert_array_equal(found, expected)
