"""A statement decides first and the data next. A remaining doubt is rejected, and a loss is reported."""

import cv2
import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.files.pictures import write_ids, write_palette
from semraft.data.labels.taxonomy import PALETTE
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.files.matching import InputFrames
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.inference.objects.sources import open_objects
from semraft.inference.writers.tables import TABLES
from semraft.storage.output_folder import OutputFolder
from tests.unit.data.objects import segmenter_outputs
from tests.unit.data.objects.segmenter_outputs import TRAIN_IDS, to_logits
from tests.unit.inference.objects.drawn import BOXES, CARS, FRAME, SIZE, assert_two_cars, open_for_video

pytestmark = pytest.mark.filterwarnings("error", "ignore:.*most of the frame")
convert = segmenter_outputs.convert


@pytest.mark.parametrize("shift", [0, 1])
def test_the_street_shows_the_place_of_void_and_a_stream_keeps_it(shift, convert):
    table = KnownTable("train-ids")
    for classes in (TRAIN_IDS, np.where(CARS, 13, 19)):
        found = convert(to_logits((classes + shift) % 20, 20), table)
        assert_two_cars(found)
        assert found.classes == ("car", "car")


def test_an_unproven_place_of_void_is_rejected(convert):
    with pytest.raises(ValueError, match=r"last class.*scores\[1:\]"):
        convert(to_logits(np.where(CARS, 13, 19), 20), KnownTable("train-ids"))


def test_a_class_map_may_end_in_void(convert):
    classes = TRAIN_IDS.copy()
    classes[-2:] = 19
    assert_two_cars(convert(classes, KnownTable("train-ids")))


def test_ids_that_contradict_their_table_are_rejected_or_reported(convert):
    table = KnownTable("train-ids")
    with pytest.raises(ValueError, match=r"label_table.*ids - 1"):
        convert(TRAIN_IDS + 1, table)
    with pytest.raises(ValueError, match=r"label_table.*omit it"):
        convert(CARS, table)
    assert_two_cars(convert(TRAIN_IDS, table))
    with pytest.warns(SemraftWarning, match="label_table.*scenery"):
        convert(CARS, table)
    with pytest.warns(SemraftWarning, match="label_table.*ids - 1"):  # One odd frame stops no stream.
        convert(TRAIN_IDS + 1, table)


def test_a_near_truck_may_hide_most_of_the_background(convert):
    truck = np.zeros(SIZE, int)
    truck[10:90, 20:140] = 1
    with pytest.warns(SemraftWarning, match="most of the frame"):
        assert convert(to_logits(truck, 2)).boxes.tolist() == [[20, 10, 140, 90]]


SCALED = {
    "resized mask": cv2.resize((CARS > 0) / 255, None, fx=2, fy=2),
    "half precision": np.float16(CARS / 255),
    "divided by the maximum": CARS / 2,
}


@pytest.mark.parametrize("kind", SCALED)
def test_scaled_labels_keep_their_objects(kind, convert):
    with pytest.warns(SemraftWarning, match="integers"):
        assert_two_cars(convert(SCALED[kind]))


def test_scaled_masks_keep_their_objects(convert):
    assert_two_cars(convert(np.stack([CARS == 1, CARS == 2]) / 255))


def test_values_that_may_be_ids_or_scores_are_rejected(convert, rng):
    with pytest.raises(ValueError, match=r"integers.*array > 0"):
        convert(rng.uniform(0.1, 3, SIZE) * (CARS > 0))


def test_interpolated_ids_are_restored_and_reported(convert):
    with pytest.warns(SemraftWarning, match="integers"):
        assert_two_cars(convert(cv2.resize(CARS / 255, None, fx=2, fy=2)))


def test_enlarged_probabilities_on_zeros_are_not_ids(rng):
    small = (CARS[::4, ::4] > 0) * rng.uniform(0.995, 1, (24, 40))
    assert_two_cars(to_instances(np.kron(small, np.ones((4, 4))), SIZE))


def read_row(folder, titles, cells):
    (folder / "0.csv").write_text(f"frame,{titles}\n0,{cells}\n", "utf-8")
    return to_instances(folder / "0.csv", SIZE)


@pytest.mark.parametrize(
    ("titles", "cells"),
    [
        ("bbox_width,bbox_height,width,height,class", "40,24,18,15,car"),
        ("bbox_width,bbox_height,right,bottom,class", "40,24,24,32,car"),
        ("width,height,w,h,class", "1.8,1.5,40,24,car"),
        ("width,height,width,height,class", "1.8,1.5,40,24,car"),
        ("w,h,width,class", "40,24,1.8,car"),
        ("w,h,width,height,class", "40,24,12,3.5,car"),
        ("w,h,name,type,class", "40,24,first,truck,car"),
        ("w,h,name,type,class", "40,24,first,car,2"),
    ],
)
def test_further_columns_change_no_box_or_class(titles, cells, tmp_path):
    found = read_row(tmp_path, f"left,top,{titles}", f"96,40,{cells}")
    assert found.boxes.tolist() == [[96, 40, 136, 64]]
    assert found.classes == ("car",)


@pytest.mark.parametrize(("titles", "cells"), [("width,height", "18,15"), ("score,conf", "0.9,0.1")])
def test_rival_columns_are_rejected(titles, cells, tmp_path):
    with pytest.raises(ValueError, match=f"'{titles.split(',')[0]}' and .*rename"):
        read_row(tmp_path, f"left,top,w,h,{titles}", f"96,40,40,24,{cells}")


@pytest.mark.parametrize(
    ("objects", "reason"),
    [
        ([[96, 40, 96, 64]], "no area"),
        ({"boxes": BOXES, "scores": [0.1, 0.2]}, "0.25"),
        (CARS / 3.5 + 0.1, "flat regions"),
    ],
)
def test_a_loss_is_reported_once(objects, reason):
    table = KnownTable()
    with pytest.warns(SemraftWarning, match=reason):
        to_instances(objects, SIZE, table)
    to_instances(objects, SIZE, table)


def test_a_frame_without_objects_gets_no_message(convert):
    assert convert(0 * CARS).count == 0


@pytest.mark.parametrize("classes", [("truck", "person"), ("7", "0"), None])
def test_the_own_table_gives_its_frames_boxes_and_classes(classes, tmp_path):
    boxes = [[20, 20, 80, 80], [70, 30, 100, 60]]
    rows = [
        ",".join(map(str, ["002", 1, 0.1, at, "labeled", name, *boxes[at], *[""] * 9]))
        for at, name in enumerate(classes or ("", ""))
    ]
    (tmp_path / "a.csv").write_bytes(TABLES["objects"].header() + "\n".join(rows).encode())
    images = [tmp_path / f"00{number}.png" for number in range(1, 5)]
    found = open_objects(tmp_path / "a.csv", InputFrames.of_images(images, SIZE)).instances(images[1], FRAME)
    assert found.boxes.tolist() == boxes
    assert found.classes == classes


def test_the_own_label_images_give_their_classes(tmp_path):
    folder = OutputFolder(tmp_path)
    write_ids(folder.claim("instances/clip_000000.png"), CARS)
    write_palette(folder.claim("classes/clip_000000.png"), np.uint8([255, 10, 11])[CARS], PALETTE)
    assert open_for_video(tmp_path).instances(0, FRAME).classes == ("car", "large_vehicle")
    assert open_for_video(tmp_path, object_classes=("truck",)).instances(0, FRAME).count == 1


@pytest.mark.parametrize("name", ["clip_objects.csv", "drive_0013_objects.csv"])
def test_the_own_table_without_rows_has_no_objects(name, tmp_path):
    (tmp_path / name).write_bytes(TABLES["objects"].header())
    assert open_for_video(tmp_path / name, 20).instances(0, FRAME).count == 0
    assert to_instances(tmp_path / name, SIZE).count == 0


def test_a_detectors_weak_candidates_are_no_loss(tmp_path):
    boxes, scores = np.vstack([BOXES, BOXES + 5, BOXES - 5]), [0.9, 0.8, 0.2, 0.1, 0.05, 0.01]
    assert_two_cars(to_instances({"boxes": boxes, "scores": scores}, SIZE))
    np.savetxt(tmp_path / "0.txt", np.column_stack([boxes, scores]), header="x1 y1 x2 y2 score")
    assert_two_cars(to_instances(tmp_path / "0.txt", SIZE))
    with pytest.raises(ValueError, match="min_score"):
        read_row(tmp_path, "x1,y1,x2,y2,score", "96,40,136,64,0.1")


@pytest.mark.parametrize(
    "row", ["0 0.5 0.5 0.1 0.1 0.1 0.4 0.4 0.1 0.6 0.2 0.7 0.3", "0 0.5 0.5 0.2 0.3 0.9 0.4"]
)
def test_odd_polygons_must_be_stated(row, tmp_path):
    (tmp_path / "0.txt").write_text(row, "utf-8")
    with pytest.raises(ValueError, match="yolo-polygons"):
        open_for_video(tmp_path)
    assert open_for_video(tmp_path, objects_format="yolo-polygons").instances(0, FRAME).count == 1


def test_a_table_of_sizes_in_meters_is_rejected(tmp_path):
    with pytest.raises(ValueError, match="meters"):
        read_row(tmp_path, "left,top,w,h", "96,40,1.8,2.5")


def test_a_single_blended_corner_is_rejected(convert):
    ids = CARS.copy()
    ids[44, 15] = 1
    with pytest.raises(ValueError, match="nearest-neighbor"):
        convert(ids)


def test_classes_with_an_unknown_scale_are_rejected(convert):
    with pytest.raises(ValueError, match="integers"):
        convert(TRAIN_IDS / 18, KnownTable("train-ids"))


def test_equal_masks_are_reported(convert):
    with pytest.warns(SemraftWarning, match="coincide"):
        convert(np.stack([CARS > 0] * 3))


def test_padding_and_weak_duplicates_are_no_loss():
    assert_two_cars(to_instances(np.vstack([BOXES, np.full((9, 4), -1)]), SIZE))
    assert_two_cars(to_instances([[*box, score] for score in (0.9, 0.1, 0.05) for box in BOXES], SIZE))


def test_a_dark_object_that_sharpening_removes_is_rejected(tmp_path):
    cv2.imwrite(str(tmp_path / "0.png"), cv2.blur(np.uint8([0, 8, 255])[CARS], (3, 3)))
    with pytest.raises(ValueError, match="nearest-neighbor"):
        to_instances(tmp_path / "0.png", SIZE)


def test_a_level_that_only_blurring_has_made_is_no_class(tmp_path):
    mask = np.uint8(CARS > 0) * 255
    mask[8:32, [70, 71, 76, 77]] = 255
    cv2.imwrite(str(tmp_path / "0.png"), cv2.GaussianBlur(mask, (0, 0), 3))
    assert_two_cars(to_instances(tmp_path / "0.png", SIZE), 0.9)


@pytest.mark.parametrize(
    "classes", [TRAIN_IDS / 13, TRAIN_IDS * 7 / 137, cv2.resize(TRAIN_IDS / 255, None, fx=2, fy=2)]
)
def test_a_class_map_whose_ids_cannot_be_restored_is_rejected(classes, convert):
    with pytest.raises(ValueError, match=r"class ids.*integers"):
        convert(classes)
