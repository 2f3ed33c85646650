"""A segmenter's output means the same in every container."""

import cv2
import numpy as np
import pytest
import torch

from semraft import SemraftWarning
from semraft.inference.objects import to_instances
from semraft.sample import DamagedFile
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars, open_for_video
from tests.unit.inference.objects.readers.test_masks import EXACT, WHITE

pytestmark = pytest.mark.filterwarnings("error")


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
LOGITS = to_logits(TRAIN_IDS)
SCORES = {
    "logits": LOGITS,
    "batch": LOGITS[None],
    "classes last": LOGITS.permute(1, 2, 0),
    "flat probabilities": (LOGITS / 8).softmax(0).half(),
    "log-probabilities": LOGITS.log_softmax(0),
    "one-hot": LOGITS > 0,
    "mostly road": to_logits(draw_train_ids(rows_of_road=64)),
}


@pytest.mark.parametrize("is_stated", [False, True])
@pytest.mark.parametrize(
    ("image", "table", "suffixes"),
    [
        (TRAIN_IDS, "train-ids", ".npy .bmp .pgm .webp"),
        (EXACT["cityscapes colors"], "label-ids", ".npy .bmp .ppm .webp"),
        (EXACT["kitti instances"], "label-ids", ".npy .pgm"),
    ],
)
def test_a_lossless_file_is_read_like_its_png_file(image, table, suffixes, is_stated, tmp_path):
    table = table if is_stated else None
    expected = read(tmp_path / "0.png", image, label_table=table)
    for suffix in suffixes.split():
        found = read(tmp_path / f"0{suffix}", image, label_table=table)
        np.testing.assert_array_equal(found.ids, expected.ids)
        np.testing.assert_array_equal(found.is_region, expected.is_region)
        assert found.classes == ("car", "car")


@pytest.mark.parametrize("dtype", [np.int64, np.float32])
def test_the_type_of_an_array_file_does_not_matter(dtype, tmp_path):
    classes = TRAIN_IDS.astype(dtype)
    assert_two_cars(read(tmp_path / "0.npy", classes[None], label_table="train-ids"))
    with pytest.raises(ValueError, match="no known table"):
        read(tmp_path / "0.npy", classes + 100)
    with pytest.raises(DamagedFile, match="unknown ids"):
        read(tmp_path / "0.npy", classes + 100, label_table="train-ids")


@pytest.mark.parametrize(
    ("name", "image"), [("0.jpg", EXACT["cityscapes colors"]), ("0.png", TRAIN_IDS + np.uint16(300))]
)
def test_a_table_that_cannot_be_applied_is_refused(name, image, tmp_path):
    with pytest.raises(ValueError, match=r"label_table.* cannot be applied.*PNG"):
        read(tmp_path / name, image, label_table="train-ids")


def test_a_mask_that_needs_no_table_is_read_with_a_warning(tmp_path):
    with pytest.warns(SemraftWarning, match="label_table.* not applied"):
        assert_two_cars(read(tmp_path / "0.jpg", WHITE, label_table="train-ids"), 0.95)


@pytest.mark.parametrize("kind", SCORES)
def test_scores_are_read_like_their_class_map(kind, tmp_path):
    for found in (to_instances(SCORES[kind], SIZE), read(tmp_path / "0.npy", SCORES[kind].numpy())):
        assert_two_cars(found)
        assert found.classes == ("car", "car")


def test_the_offset_of_logits_does_not_matter():
    assert_two_cars(to_instances(LOGITS - 20, SIZE))


def test_scores_with_a_background_class_give_regions():
    found = to_instances(to_logits(7 * (CARS > 0), count=21), SIZE)
    assert_two_cars(found)
    assert found.is_region.all()


def test_scores_of_unknown_classes_get_a_remedy():
    logits = to_logits(TRAIN_IDS + 40, count=60)
    with pytest.raises(ValueError, match="argmax"):
        to_instances(logits, SIZE)
    for ambiguous in (logits > 0, logits - 20):
        with pytest.warns(SemraftWarning, match="argmax"):
            to_instances(ambiguous, SIZE)


def test_the_logits_of_instances_stay_masks():
    found = to_instances(to_logits(CARS, count=3)[1:], SIZE)
    assert_two_cars(found)
    assert found.is_region is None


@pytest.mark.parametrize(("car", "person"), [(7, 15), (13, 11), (26, 24)])
def test_class_numbers_on_a_background_get_a_remedy(car, person, tmp_path):
    classes = np.uint8([0, person, car])[CARS]
    with pytest.warns(SemraftWarning, match=f"number {car} .*array > 0"):
        assert to_instances(classes, SIZE).is_region is None  # The numbers may also be track ids.
    with pytest.warns(SemraftWarning, match=f"number {car} .*objects_format"):
        read(tmp_path / "0.png", classes)
    assert read(tmp_path / "0.png", classes, objects_format="classes").is_region.all()
