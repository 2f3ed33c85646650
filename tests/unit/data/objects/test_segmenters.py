"""A segmenter's output means the same in every container."""

from contextlib import nullcontext

import numpy as np
import pytest

import semraft
from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.sample import DamagedFile
from tests.unit.data.objects.mask_forms import EXACT, WHITE
from tests.unit.data.objects.segmenter_outputs import TRAIN_IDS, convert, draw_train_ids, read, to_logits
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars

__all__ = ["convert"]  # pytest finds imported fixtures by name.

pytestmark = pytest.mark.filterwarnings("error")


LOGITS = to_logits(TRAIN_IDS)
SCORES = {
    "logits": LOGITS,
    "batch": LOGITS[None],
    "classes last": LOGITS.permute(1, 2, 0),
    "flat probabilities": (LOGITS / 8).softmax(0).half(),
    "log-probabilities": LOGITS.log_softmax(0),
    "negative logits": LOGITS - 20,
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
def test_numbers_that_may_be_classes_are_regions_unless_that_merges_cars(car, person, tmp_path):
    classes = np.uint8([0, person, car])[CARS]
    for objects in (to_instances(classes, SIZE), read(tmp_path / "0.png", classes)):
        assert_two_cars(objects)
        assert objects.is_region.all()
    classes[:, 34:38] = 0
    with pytest.raises(ValueError, match=f"number {car} .*'classes'.*'instances'"):
        read(tmp_path / "0.png", classes)
    assert read(tmp_path / "0.png", classes, objects_format="instances").count == 2
    assert read(tmp_path / "0.png", classes, objects_format="classes").count == 3


@pytest.mark.parametrize("shape", [SIZE, (1, 1, *SIZE), (*SIZE, 1)])
def test_a_map_of_probabilities_is_cut_at_one_half(shape, convert):
    ramp = np.linspace(0, 0.45, SIZE[1]) + 0.51 * (CARS > 0)
    for scores in (ramp, np.float16(ramp), np.rint(255 * ramp) / 255, np.where(CARS, 0.8, 0.2)):
        found = convert(scores.reshape(shape))
        assert_two_cars(found)
        assert found.is_region.all()


@pytest.mark.parametrize("count", [2, 3, 4, 5])
def test_scores_of_few_classes_are_not_colors(count, convert):
    logits = to_logits(np.uint8([0, 1, count - 1])[CARS], count).permute(1, 2, 0)
    for scores in (logits, logits + 9, logits.round(), logits.softmax(2), logits.sigmoid(), 1 * (logits > 0)):
        found = convert(scores)
        assert_two_cars(found)
        assert found.classes == ("1", str(count - 1))
        assert found.is_region.all()


@pytest.mark.parametrize("kind", ["numbers", "gray levels", "colors", "red mask", "opaque mask"])
def test_an_image_that_was_divided_by_255_stays_an_image(kind, convert):
    with pytest.warns(match="integers") if kind in ("numbers", "gray levels") else nullcontext():
        assert_two_cars(convert(np.float32(EXACT[kind]) / 255))


def test_masks_are_instances_in_both_layouts(convert):
    masks = to_logits(CARS, count=3)[1:].sigmoid()
    for found in (convert(masks), convert(masks.permute(1, 2, 0))):
        assert_two_cars(found)
        assert found.is_region is None


PEOPLE = np.where(CARS, np.uint8(11), TRAIN_IDS)


@pytest.mark.parametrize(
    ("with_cars", "without_cars"),
    [
        (TRAIN_IDS, PEOPLE),
        (LOGITS, to_logits(PEOPLE)),
        (LOGITS, to_logits(PEOPLE * (CARS > 0)) - 20),
        (EXACT["cityscapes instances"], np.where(CARS, 24, EXACT["cityscapes ids"])),
    ],
)
def test_a_recognized_table_is_kept(with_cars, without_cars, convert):
    table = KnownTable()
    convert(with_cars, table)
    found = convert(without_cars, table)
    assert set(found.classes) == {"person"}
    np.testing.assert_array_equal(found.ids > 0, CARS > 0)
    assert_two_cars(convert(CARS, table))  # Object numbers stay object numbers.


def test_a_stated_table_needs_no_car(convert):
    for labels in (PEOPLE, to_logits(PEOPLE)):
        assert convert(labels, KnownTable("train-ids")).classes == ("person", "person")
    with pytest.raises(ValueError, match="label_table"):
        convert(to_logits(PEOPLE))


def test_a_stated_table_that_does_not_fit_is_reported(convert):
    with pytest.raises(ValueError, match="113"):
        convert(TRAIN_IDS + 100, KnownTable("train-ids"))
    with pytest.raises(ValueError, match="30 classes"):
        convert(to_logits(TRAIN_IDS, 30), KnownTable("train-ids"))
    with pytest.warns(SemraftWarning, match="not applied"):
        assert_two_cars(convert(0.9 * (CARS > 0), KnownTable("train-ids")))
    with pytest.raises(ValueError, match="train-ids"):
        KnownTable("cityscapes")


@pytest.mark.parametrize("name", ["predict", "estimate", "refine_flow", "estimate_scene"])
def test_each_function_applies_the_stated_table(name):
    takes_model = name in ("predict", "estimate")
    inputs = (semraft.raft_tiny(), FRAME, FRAME) if takes_model else (FRAME, FRAME, np.zeros((*SIZE, 2)))
    with pytest.raises(ValueError, match=r"camvid.*13"):
        getattr(semraft, name)(*inputs, objects=TRAIN_IDS, label_table="camvid")


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:frames .* are not refined")
@pytest.mark.parametrize(("table", "first"), [(None, TRAIN_IDS), ("train-ids", PEOPLE)])
def test_a_stream_reads_frames_without_cars(table, first):
    pair = semraft.open_dataset("world", size=SIZE)[0]
    stream = semraft.Stream(semraft.load(), fast=True, independent=True, frames_per_s=10, label_table=table)
    stream.push(pair.image2, to_logits(first))
    stream.push(pair.image1, to_logits(PEOPLE))
    assert [one.class_name for one in stream.push(pair.image2).objects[:2]] == ["person", "person"]


def test_track_ids_in_the_range_of_mots_get_no_classes(tmp_path):
    assert read(tmp_path / "0.npy", np.int64([0, 2201, 2202])[CARS]).classes is None
    assert read(tmp_path / "0.npy", np.int64([0, 1001, 2002])[CARS]).classes == ("car", "pedestrian")
