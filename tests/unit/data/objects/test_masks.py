"""Label images as tools and datasets save them."""

from itertools import product

import cv2
import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.files.pictures import write_palette
from semraft.data.labels.taxonomy import PALETTE
from semraft.data.objects.conversion import to_instances
from semraft.sample import DamagedFile
from tests.unit.data.objects.mask_forms import (
    CITYSCAPES,
    COLORS,
    EXACT,
    NOISE,
    OUTLINE,
    WHITE,
    jpeg,
    mots,
    soft,
)
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars, open_for_video


def read(tmp_path, image, name="mask.png", **options):
    assert cv2.imwrite(str(tmp_path / name), image)
    return open_for_video(tmp_path / name, **options).instances(0, FRAME)


BLURRED = {
    "soft mask": soft(WHITE),
    "probabilities": cv2.GaussianBlur(WHITE, (0, 0), 3) // 10 * 9 + 5,
    "soft mask in 16 bits": soft(WHITE * np.uint16(257)),
    "soft gray levels": soft(np.uint8([0, 120, 240])[CARS]),
    "soft colors": soft(COLORS[CARS]),
    "jpeg mask": jpeg(WHITE),
    "jpeg colors": jpeg(COLORS[CARS]),
}


@pytest.mark.parametrize("kind", [*EXACT, *BLURRED])
def test_every_kind_of_image_gives_the_two_cars(kind, tmp_path):
    assert_two_cars(read(tmp_path, (EXACT | BLURRED)[kind]), 0.99 if kind in EXACT else 0.8)


@pytest.mark.parametrize("name", ["mask.jpg", "mask.bmp", "mask.webp"])
def test_other_file_formats(name, tmp_path):
    assert_two_cars(read(tmp_path, WHITE, name), 0.95)


@pytest.mark.parametrize(
    ("ids", "palette"),
    [
        (np.where(OUTLINE, np.uint8(255), CARS), np.vstack([COLORS, np.full((253, 3), 200, np.uint8)])),
        (1 - WHITE // 255, np.uint8([[255] * 3, [0] * 3])),
        (np.where(CARS, np.uint8(10), np.uint8(255)), PALETTE),
    ],
)
def test_palettes(ids, palette, tmp_path):
    write_palette(tmp_path / "mask.png", ids, palette)
    assert_two_cars(open_for_video(tmp_path / "mask.png").instances(0, FRAME), 0.99)


def test_classes_and_track_ids_are_kept(tmp_path):
    assert read(tmp_path, EXACT["bdd100k"], label_table="bdd100k-panoptic").classes == ("car", "car")
    assert read(tmp_path, mots()).track_ids.tolist() == [1001, 2007]
    assert read(tmp_path, CARS).track_ids is None
    train_ids = np.where(CARS, 13, 2).astype(np.uint16)
    assert read(tmp_path, train_ids, label_table="train-ids").classes == ("car", "car")


def test_instances_of_viper_give_the_cars_and_no_signs(tmp_path):
    colors = np.dstack([CARS, 0 * CARS, WHITE // 255 * 24])
    colors[:20, :20] = 7, 1, 14
    (tmp_path / "inst").mkdir()
    assert_two_cars(read(tmp_path / "inst", colors))


def test_a_partly_hidden_object_stays_one(tmp_path):
    hidden = CARS.copy()
    hidden[:, 114:118] = 0
    assert_two_cars(read(tmp_path, hidden), 0.85)


def test_an_inverted_mask_is_recognized_by_its_sky_and_can_be_overruled(tmp_path):
    assert_two_cars(read(tmp_path, ~WHITE))
    near = np.full(SIZE, 255, np.uint8)
    near[:30, 50:110] = 0
    with pytest.raises(ValueError, match=r"'mask'.*'inverted-mask'"):
        read(tmp_path, near)
    assert_two_cars(read(tmp_path, ~WHITE, objects_format="inverted-mask"))
    with pytest.warns(SemraftWarning, match="85%"):
        np.testing.assert_array_equal(read(tmp_path, ~WHITE, objects_format="mask").ids, CARS == 0)


def test_a_mask_of_another_resolution_is_resized(tmp_path):
    assert_two_cars(read(tmp_path, WHITE[::2, ::2]))


def test_unknown_classes_are_chosen_by_number(tmp_path):
    assert_two_cars(read(tmp_path, CITYSCAPES + 100, object_classes=("126",)))


@pytest.mark.parametrize(
    ("image", "name", "named"),
    [
        (CITYSCAPES + 100, "mask.png", "label_table"),
        (NOISE, "mask.png", "photograph"),
        (WHITE[:48], "mask.png", "160x48"),
        (soft(CARS), "mask.png", "nearest-neighbor"),
        (soft(WHITE // 255 * 26), "mask.png", "nearest-neighbor"),
        (CARS * 5, "mask.jpg", "PNG"),
    ],
)
def test_what_cannot_be_read_is_named(image, name, named, tmp_path):
    with pytest.raises(ValueError, match=f"{name}.*{named}"):
        read(tmp_path, image, name)


def test_no_object_is_never_silent(tmp_path):
    with pytest.warns(SemraftWarning, match="no object"):
        assert read(tmp_path, 0 * WHITE).count == 0


def test_a_truncated_mask_is_found_before_the_work(tmp_path):
    for number in range(30):
        cv2.imwrite(str(tmp_path / f"{number}.png"), WHITE)
    (tmp_path / "17.png").write_bytes((tmp_path / "17.png").read_bytes()[:-30])
    with pytest.raises(DamagedFile, match=r"17\.png"):
        open_for_video(tmp_path, 30)


def test_the_fingerprint_follows_the_content(tmp_path):
    prints = []
    for image in (WHITE, WHITE, CARS):
        cv2.imwrite(str(tmp_path / "0.png"), image)
        prints.append(open_for_video(tmp_path).fingerprint)
    assert prints[0] == prints[1] != prints[2]


@pytest.mark.filterwarnings("ignore:.*blended along")
@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
@pytest.mark.parametrize(("sigma_px", "cut"), [(0.5, 0.12), (1, 0.3), (2, 0.499), (4, 0.499)])
def test_a_saturated_core_with_a_faint_rim_is_a_mask(sigma_px, cut, dtype, tmp_path):
    scores = cv2.GaussianBlur(np.float32(CARS > 0), (0, 0), sigma_px)
    scores[scores > cut] = 1
    image = np.rint(scores * np.iinfo(dtype).max).astype(dtype)
    for objects in (to_instances(image, SIZE), read(tmp_path, image)):
        assert objects.count == 2
        assert np.mean((objects.ids > 0) != (scores == 1)) < 0.002  # Sharpening rounds the corners.


def test_the_blocks_of_an_enlarged_rim_are_not_objects():
    predicted = np.zeros((SIZE[0] // 4, SIZE[1] // 4), np.uint8)
    predicted[9:15, 10:16] = 255
    predicted[9, 10], predicted[14, 10], predicted[15, 11:16] = 54, 72, 1
    image = predicted.repeat(4, axis=0).repeat(4, axis=1)
    objects = to_instances(image, SIZE)
    assert np.array_equal(objects.ids, image == 255)


@pytest.mark.filterwarnings("ignore:.*blended along")
def test_the_dimmed_peak_of_a_small_object_is_no_level_of_its_own(tmp_path):
    scores = np.float32(CARS > 0)
    scores[10:20, 70:80] = 1
    scores = cv2.GaussianBlur(scores, (0, 0), 6)
    scores[scores > 0.5] = 1
    objects = read(tmp_path, np.rint(255 * scores).astype(np.uint8))
    assert objects.count == 2
    assert np.mean((objects.ids > 0) != (scores == 1)) < 0.002


def test_a_binary_mask_is_read_by_the_colors_of_its_palette(tmp_path):
    palette = np.uint8([[0, 255, 0], [0, 0, 0], [255, 0, 0]])
    indices = np.uint8(1 + (CARS > 0))
    write_palette(tmp_path / "mask.png", indices, palette)
    assert_two_cars(open_for_video(tmp_path / "mask.png", objects_format="mask").instances(0, FRAME))
    (tmp_path / "each").mkdir()
    for frame, number in product(range(3), (1, 2)):
        write_palette(tmp_path / f"each/{frame:06}_{number}.png", np.uint8(1 + (number == CARS)), palette)
    assert_two_cars(open_for_video(tmp_path / "each", 3).instances(0, FRAME))


def test_a_black_frame_has_no_objects_whatever_its_index(tmp_path):
    palette = np.uint8([[255, 0, 0], [0, 0, 0]])
    write_palette(tmp_path / "0.png", np.uint8(CARS == 0), palette)
    write_palette(tmp_path / "1.png", np.ones_like(CARS), palette)
    source = open_for_video(tmp_path, 3, objects_format="mask")
    assert [source.instances(number, FRAME).count for number in (0, 1)] == [2, 0]


def test_blended_ids_are_rejected_but_specks_in_one_frame_are_not(tmp_path):
    specked = CARS.copy()
    specked[44, 15] = 1
    for number, image in enumerate((CARS, specked, CARS)):
        cv2.imwrite(str(tmp_path / f"{number}.png"), image)
    with pytest.warns(SemraftWarning, match="blended"):
        assert_two_cars(open_for_video(tmp_path, 4).instances(0, FRAME))
    cv2.imwrite(str(tmp_path / "0.png"), specked)
    with pytest.raises(ValueError, match=r"nearest-neighbor.*'instances'"):
        open_for_video(tmp_path, 4)


def test_the_rings_around_one_small_object_are_no_objects(tmp_path):
    colors = np.zeros((48, 80, 3), np.uint8)
    for margin, color in enumerate([(30, 3, 8), (190, 17, 52), (235, 21, 64), (220, 20, 60)]):
        colors[18 + margin : 29 - margin, 63 + margin : 77 - margin] = color
    with pytest.raises(ValueError, match="nearest-neighbor"):
        read(tmp_path, colors)
