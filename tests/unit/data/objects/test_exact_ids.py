"""Exact ids are never merged, erased or split."""

from contextlib import nullcontext

import cv2
import numpy as np
import pytest

import semraft
from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.ids import number_values
from semraft.storage.output_folder import OutputFolder
from tests.unit.data.objects.mask_forms import OUTLINE, WHITE, jpeg, mots, soft
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars, open_for_video

pytestmark = pytest.mark.filterwarnings("error")


def crowd(seed, first=1):
    """Draw small objects that touch and hide each other. Some have a second part far away."""
    rng, ids = np.random.default_rng(seed), np.zeros(SIZE, np.int64)
    for number in first + rng.permutation(rng.integers(2, 14)):
        top, left, (height, width) = rng.integers(40, 48), rng.integers(60, 90), rng.integers(2, 9, 2)
        ids[top : top + height, left : left + width] = number
    if seed % 2:
        ids[5:17, 5:17] = ids[70:82, 120:132] = first + 20
    return ids


def assert_same_objects(found, ids):
    np.testing.assert_array_equal(found.ids, number_values(ids)[0])


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16, np.int32, np.int64])
@pytest.mark.parametrize("first", [1, 100, 230])
def test_the_ids_of_an_array(dtype, first):
    for seed in range(20):
        assert_same_objects(to_instances(crowd(seed, first).astype(dtype), SIZE), crowd(seed, first))


@pytest.mark.parametrize(("dtype", "stated"), [(np.uint8, "instances"), (np.uint16, "auto")])
def test_the_ids_of_an_image(dtype, stated, tmp_path):
    for seed in range(10):
        cv2.imwrite(str(tmp_path / f"{seed}.png"), crowd(seed).astype(dtype))
    source = open_for_video(tmp_path, 11, objects_format=stated)
    for seed in range(10):
        assert_same_objects(source.instances(seed, FRAME), crowd(seed))


def test_small_neighbors_in_an_image_are_no_interpolated_edges(tmp_path):
    for seed in range(0, 20, 2):
        cv2.imwrite(str(tmp_path / "0.png"), crowd(seed).astype(np.uint8))
        assert_same_objects(open_for_video(tmp_path / "0.png").instances(0, FRAME), crowd(seed))


def test_an_image_that_semraft_wrote_has_no_void(tmp_path):
    ids = np.where(OUTLINE, 255, CARS).astype(np.uint16)
    cv2.imwrite(str(OutputFolder(tmp_path).claim("instances/clip_000000.png")), ids)
    assert_same_objects(open_for_video(tmp_path).instances(0, FRAME), ids)


@pytest.mark.parametrize("number", [255, -1, 10000, 65535])
def test_an_object_may_have_the_number_of_void(number, tmp_path):
    ids = np.array([0, 1, number])[CARS]
    with pytest.raises(ValueError, match=f"{number} may be an object.*'instances'"):
        to_instances(ids, SIZE)
    np.save(tmp_path / "0.npy", ids)
    with pytest.warns(SemraftWarning, match=f"{number} may be an object"):
        assert_two_cars(open_for_video(tmp_path, objects_format="instances").instances(0, FRAME))


@pytest.mark.parametrize("number", [255, -1])
@pytest.mark.parametrize("where", [np.s_[85:], np.s_[:, :8]], ids=range(2))
def test_a_band_of_void_is_background(number, where):
    ids = CARS.astype(np.int32)
    ids[where] = number
    assert_two_cars(to_instances(ids, SIZE), 0.99)


@pytest.mark.parametrize(
    ("number", "where"), [(255, OUTLINE), (255, CARS == 0), (-1, CARS == 0)], ids=range(3)
)
def test_the_usual_outline_and_background_need_no_notice(number, where):
    assert_two_cars(to_instances(np.where(where, number, CARS.astype(np.int32)), SIZE), 0.99)


@pytest.mark.parametrize(("step", "void"), [(1, np.uint8(255)), (40, np.uint8(255)), (1, np.uint16(65535))])
def test_objects_that_touch_inside_a_void_outline_are_not_scores(step, void, tmp_path):
    ids = np.zeros(SIZE, np.uint8)
    for number, left in enumerate((10, 50, 90, 130, 134, 138), 1):
        ids[30:80, left:142] = step * number
    is_edge = cv2.morphologyEx(ids, cv2.MORPH_GRADIENT, np.ones((3, 3))) > 0
    outlined = np.where(is_edge, void, ids)
    cv2.imwrite(str(tmp_path / "0.png"), outlined)
    for objects in (outlined, tmp_path / "0.png"):
        with nullcontext() if void == 255 else pytest.warns(SemraftWarning, match="65535 are void"):
            assert_same_objects(to_instances(objects, SIZE), ids)
    if step == 1 and void == 255:
        with pytest.warns(SemraftWarning, match="integers"):
            assert_same_objects(to_instances(outlined / 255, SIZE), ids)


def test_a_region_that_mots_ignores_is_background():
    ids = mots()
    ids[:, 30:][ids[:, 30:] == 10000] = 0
    assert_two_cars(to_instances(ids, SIZE))


@pytest.mark.parametrize("dtype", [np.uint8, np.int64])
def test_an_image_whose_only_number_is_1_is_a_mask(dtype):
    assert_two_cars(to_instances((CARS > 0).astype(dtype), SIZE))
    hidden = (CARS == 1).astype(dtype)
    hidden[:, 114:118] = 0
    assert to_instances(hidden, SIZE).is_region.tolist() == [True, True]


@pytest.mark.parametrize("mask", [soft(WHITE), jpeg(WHITE)])
def test_a_soft_mask_is_no_set_of_ids(mask):
    assert_two_cars(to_instances(mask, SIZE), 0.8)


@pytest.mark.extended
def test_the_instances_of_synthetic_scenes():
    scenes = semraft.open_dataset("world", split="val", size=(160, 320))
    for ids in (scenes[at].instances1 for at in range(40)):
        assert_same_objects(to_instances(ids, ids.shape), ids)


def test_scattered_void_is_background_but_the_core_of_a_soft_mask_is_not():
    ids = CARS.copy()
    ids[5:17, 5:17] = ids[5:17, 140:152] = 255
    with pytest.warns(SemraftWarning, match="255 are void"):
        assert_two_cars(to_instances(ids, SIZE))
    mask = np.where(CARS, np.uint16(65535), np.uint16(0))
    mask[44:76, 12:16] = 900
    with pytest.raises(ValueError, match="65535 may be an object"):
        to_instances(mask, SIZE)
