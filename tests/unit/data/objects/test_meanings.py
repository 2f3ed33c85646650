"""The same labels mean the same as a file and as an array, and each object knows what it may be."""

from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

import semraft
from semraft import Instances, SemraftWarning
from semraft.data.labels.public_classes import CITYSCAPES_CLASSES
from semraft.data.objects.conversion import to_instances
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.sources import instances_of_sample

SIZE = 90, 160


def draw_classes():
    """Return a street in Cityscapes' label ids, with a row of two cars and a person."""
    classes = np.full(SIZE, 11, np.uint8)
    classes[:20] = 23
    classes[20:45, :30] = 21
    classes[55:] = 7
    classes[50:70, 90:150] = 26
    classes[45:65, 40:46] = 24
    return classes


def to_kitti_instances(classes):
    codes = 256 * classes.astype(np.uint16)
    codes[classes == 26] += 1
    codes[:, 120:][classes[:, 120:] == 26] += 1
    return codes


def to_colors(classes):
    palette = np.zeros((256, 3), np.uint8)
    palette[[entry.id for entry in CITYSCAPES_CLASSES]] = [entry.color for entry in CITYSCAPES_CLASSES]
    return palette[classes]


@pytest.mark.parametrize(
    ("encode", "classes", "is_region"),
    [
        (np.copy, ("person", "car"), True),
        (to_colors, ("person", "car"), True),
        (to_kitti_instances, ("person", "car", "car"), False),
    ],
)
def test_an_array_of_a_whole_scene_is_read_like_its_file(encode, classes, is_region, tmp_path):
    array = encode(draw_classes())
    Image.fromarray(array).save(tmp_path / "labels.png")
    of_file, of_array = (to_instances(one, SIZE) for one in (tmp_path / "labels.png", array.astype(np.int64)))
    assert np.array_equal(of_array.ids, of_file.ids)
    assert of_array.classes == of_file.classes == classes
    assert of_array.is_region.tolist() == of_file.is_region.tolist() == [is_region] * len(classes)


def test_an_array_of_unknown_classes_is_rejected():
    with pytest.raises(ValueError, match=r"objects: .* classes.*label_table"):
        to_instances(np.unique(draw_classes(), return_inverse=True)[1].reshape(SIZE), SIZE)


def test_a_number_with_distant_parts_is_a_class():
    classes = np.zeros(SIZE, np.int64)
    classes[50:70, 5:25] = classes[50:70, 70:90] = classes[50:70, 135:155] = 26
    assert to_instances(classes, SIZE).is_region.tolist() == [True] * 3


def test_a_sample_has_regions_only_where_it_has_no_instances():
    sample = semraft.open_dataset("world", split="val", size=(64, 96))[0]
    labels = np.zeros((64, 96), np.uint8)
    labels[5:20, 5:30] = labels[30:50, 40:90] = 10
    instances = np.zeros((64, 96), np.int32)
    instances[5:20, 5:30] = 4
    found = instances_of_sample(replace(sample, instances1=instances, labels1=labels))
    assert found.is_region[found.ids[[10, 40], [10, 50]] - 1].tolist() == [False, True]


def test_a_box_around_the_windshield_is_left_out(tmp_path):
    (tmp_path / "boxes.csv").write_text(
        "left,top,right,bottom,class\n90,50,150,70,car\n1,2,158,89,car\n", "utf-8"
    )
    given = {"boxes": np.array([[90, 50, 150, 70], [1, 2, 158, 89]]), "labels": ["car", "car"]}
    for objects in (given, tmp_path / "boxes.csv"):
        with pytest.warns(SemraftWarning, match="objects.* spans the whole frame"):
            assert to_instances(objects, SIZE).boxes.tolist() == [[90, 50, 150, 70]]


def test_a_truck_whose_duplicate_is_a_car_may_be_a_car():
    boxes = np.array([[90, 50, 150, 70], [90, 50, 150, 70], [10, 30, 60, 70]])
    given = {"boxes": boxes, "labels": ["car", "truck", "truck"], "scores": [0.6, 0.62, 0.9]}
    found = to_instances(given, SIZE)
    assert found.classes == ("truck", "truck")
    assert found.may_be_car.tolist() == [True, False]


@pytest.mark.parametrize("track_ids", [None, np.array([7])])
def test_a_track_remembers_its_region_and_that_it_was_a_car(track_ids, rng):
    image = rng.integers(0, 256, (*SIZE, 3), np.uint8)
    ids = (draw_classes() == 26).astype(np.int32)
    tracker = Tracker()
    for name, expected in (("truck", False), ("car", False), ("truck", True), ("bus", True)):
        found = tracker.update(image, Instances(ids, (name,), None, track_ids, np.array([True])))
        assert found.may_be_car.tolist() == [expected]
    carried = Tracker.from_state(tracker.state()).update(image, None)
    assert carried.is_region.tolist() == carried.may_be_car.tolist() == [True]
