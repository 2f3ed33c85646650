"""Boxes that may be misread are settled by their values or rejected, and ordinary ones are read."""

import json

import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.files.matching import InputFrames
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.inference.objects.sources import open_objects
from tests.unit.data.objects.detection_forms import SIZED, lines, write
from tests.unit.inference.objects.drawn import BOXES, FRAME, SIZE, assert_two_cars, open_for_video

pytestmark = pytest.mark.filterwarnings("error", "ignore:.*(no labels for|tracks enter|too small|left out)")
CORNERS = [[20, 35, 40, 50], [50, 35, 65, 47], [90, 37, 107, 52]]


@pytest.mark.parametrize("boxes", [CORNERS, CORNERS[:2], CORNERS[2:]], ids=len)
def test_corners_in_mot_are_rejected_and_the_advised_header_keeps_their_frame(boxes, tmp_path):
    rows = lines("7,{id},{},{},{},{},0.9,-1,-1,-1", boxes)
    with pytest.raises(ValueError, match=r"right and bottom edges.*'boxes'") as raised:
        open_for_video(write(tmp_path, "a.txt", rows), 24)
    header = str(raised.value).partition("header ")[2].partition(". ")[0]
    source = open_for_video(write(tmp_path, "a.txt", f"{header}\n{rows}"), 24)
    assert source.instances(6, FRAME).boxes.tolist() == boxes


def test_corners_in_coco_are_rejected(tmp_path):
    results = [{"image_id": 0, "category_id": 3, "bbox": box, "score": 0.9} for box in CORNERS]
    with pytest.raises(ValueError, match="right and bottom edges"):
        open_for_video(write(tmp_path, "a.json", json.dumps(results)))


def test_a_near_truck_in_the_top_left_corner_keeps_its_size(tmp_path):
    rows = [[frame + 1, 2 * frame, 20 - frame, 40 + 3 * frame, 50 + 2 * frame] for frame in range(4)]
    source = open_for_video(write(tmp_path, "a.txt", lines("{},1,{},{},{},{},0.9,-1,-1,-1", rows)), 5)
    assert source.instances(1, FRAME).boxes.tolist() == [[2, 19, 45, 71]]


def test_a_lead_vehicle_that_comes_closer_keeps_its_size(tmp_path):
    rows = [[frame + 1, 50 - frame, 30 - frame, 60 + 2 * frame, 40 + 2 * frame] for frame in range(4)]
    source = open_for_video(write(tmp_path, "a.txt", lines("{},1,{},{},{},{},0.9,-1,-1,-1", rows)), 5)
    assert source.instances(0, FRAME).boxes.tolist() == [[50, 30, 110, 70]]


def test_boxes_of_a_larger_video_are_rejected_unless_they_are_stated(tmp_path):
    path = write(tmp_path, "a.csv", "frame,id,x1,y1,x2,y2\n" + lines("0,{id},{},{},{},{}", 1.5 * BOXES))
    with pytest.raises(ValueError, match=r"160x96.*objects_format='boxes'"):
        open_for_video(path)
    with pytest.warns(SemraftWarning, match="far outside"):
        assert open_for_video(path, objects_format="boxes").instances(0, FRAME).count == 2


@pytest.mark.parametrize("used", [None, range(6, 8)])
@pytest.mark.parametrize("speed", [9, -19])
def test_a_track_may_leave_the_frame(speed, used, tmp_path):
    rows = [[frame + 1, 90 + speed * frame] for frame in range(8 if speed > 0 else 7)]
    path = write(tmp_path, "a.txt", lines("{},1,{},40,40,24,0.9,-1,-1,-1", rows))
    source = open_objects(path, InputFrames.of_video(tmp_path / "clip.mp4", 9, SIZE, used))
    assert source.instances(6, FRAME).boxes.tolist() == [[144, 40, 160, 64] if speed > 0 else [0, 40, 16, 64]]


@pytest.mark.parametrize(
    ("row", "values", "classes", "scores"),
    [
        ("1,-1", (2, 7), ("2", "7"), None),
        ("1,{id}", (3, 3), ("3", "3"), None),
        ("1,-1", (87, 64), None, [87, 64]),
        ("1,{id}", (100, 100), None, [100, 100]),
    ],
)
def test_whole_numbers_in_column_7_of_mot(row, values, classes, scores, tmp_path):
    text = lines(row + ",{},{},{},{},{},-1,-1,-1", np.c_[SIZED, values])
    objects = open_for_video(write(tmp_path, "a.txt", text)).instances(0, FRAME)
    assert (objects.classes, None if objects.scores is None else objects.scores.tolist()) == (classes, scores)


def test_column_7_may_need_the_format(tmp_path):
    path = write(tmp_path, "a.txt", lines("1,-1,{},{},{},{},26,-1,-1,-1", SIZED))
    with pytest.raises(ValueError, match=r"class or the score.*objects_format='mot'"):
        open_for_video(path)
    with pytest.warns(SemraftWarning, match="column 7"):
        assert open_for_video(path, objects_format="mot").instances(0, FRAME).scores.tolist() == [26, 26]


@pytest.mark.parametrize(
    ("boxes", "cause"),
    [([[96, 40, 97.8, 41.5]], "meters"), ([[96, 40, 97.8, 64]], "meters"), (4 * BOXES, "outside")],
)
def test_other_units_are_rejected_unless_an_earlier_frame_has_shown_pixels(boxes, cause):
    table = KnownTable()
    assert to_instances([], SIZE, table).count == 0
    with pytest.raises(ValueError, match=cause):
        to_instances(boxes, SIZE, table)
    assert_two_cars(to_instances(BOXES, SIZE, table))
    assert to_instances(boxes, SIZE, table).count <= 1
