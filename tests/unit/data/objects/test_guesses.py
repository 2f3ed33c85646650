"""A guess about the meaning of numbers is checked, and one odd row does not decide for a set."""

import base64
import json
from types import SimpleNamespace

import benchmarks.tools.torchvision_here  # noqa: F401
import cv2
import numpy as np
import pytest
import torch

from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances, to_instances_per_pair
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.sources import objects_of_sample, open_objects
from semraft.inference.objects.traffic import follow_source
from semraft.sample import FlowSample
from tests.unit.data.objects.detection_forms import MOT, POLYGONS, SEGMENTS, SIZED, YOLO, coco, lines, write
from tests.unit.inference.objects.drawn import BOXES, CARS, FRAME, SIZE, assert_two_cars, open_for_video
from tests.unit.inference.objects.passing_cars import frame, track_map

pytestmark = pytest.mark.filterwarnings("error")
TRACKED = lines("2 {} 0.8 {id}", YOLO)


def read(folder, files, count=2, **options):
    for name, text in files.items():
        write(folder, name, text)
    return open_for_video(folder, count, **options).instances(0, FRAME)


def test_the_rows_of_sort_end_in_the_id():
    assert to_instances(np.column_stack([BOXES, [7, 3]]), SIZE).track_ids.tolist() == [7, 3]


def test_unknown_columns_are_reported_and_never_an_image():
    with pytest.warns(SemraftWarning, match="only the boxes"):
        assert_two_cars(to_instances(np.column_stack([BOXES, [7, 3], [0.5, 0.5]]), SIZE))
    with pytest.raises(ValueError, match="10 columns"):
        to_instances(np.ones((6, 10)), SIZE)


def test_boxes_are_scaled_from_their_canvas():
    from torchvision.tv_tensors import BoundingBoxes

    boxes = BoundingBoxes(torch.tensor(SIZED) // 2, format="XYWH", canvas_size=(48, 80))
    assert_two_cars(to_instances(boxes, SIZE))
    assert_two_cars(to_instances({"boxes": boxes}, SIZE))


def test_results_with_oriented_boxes_or_none():
    oriented = SimpleNamespace(xyxy=BOXES + 9, xyxyxyxy=torch.tensor(np.reshape(POLYGONS, (2, 4, 2))))
    assert_two_cars(to_instances([SimpleNamespace(boxes=None, obb=oriented, orig_shape=SIZE)], SIZE))
    with pytest.raises(ValueError, match="no boxes or masks"):
        to_instances(SimpleNamespace(boxes=None, obb=None, orig_shape=SIZE), SIZE)


@pytest.mark.parametrize("row", ["0 0.5 0.5 0.75 0.5 0.75 1 0.5 1", "0 0.5 1 0.75 0.5 0.75 1"])
def test_a_polygon_may_end_at_the_bottom(row, tmp_path):
    found = read(tmp_path, {"0.txt": row})
    assert found.track_ids is found.scores is None
    np.testing.assert_allclose(found.boxes, [[80, 48, 120, 96]], atol=1)


@pytest.mark.parametrize("shape", [YOLO, SEGMENTS])
@pytest.mark.parametrize("track", [0, 1])
def test_the_only_track_may_have_a_number_like_a_coordinate(shape, track, tmp_path):
    found = read(tmp_path, {"0.txt": f"2 {shape[0][0]} 0.8 {track}"})
    assert (found.boxes.tolist(), found.track_ids.tolist()) == ([BOXES[0].tolist()], [track])


def test_a_frame_without_ids_among_tracked_ones(tmp_path):
    assert_two_cars(read(tmp_path, {"0.txt": lines("2 {} 0.8", YOLO), "1.txt": TRACKED}))


def test_the_user_can_state_that_rows_are_polygons_or_poses(tmp_path):
    row = {"0.txt": "0 0.5 0.5 0.25 0.5 0.45 0.3 0.55 0.7 0.55 0.3 0.45 0.7 0.5 0.6"}
    assert read(tmp_path, row).boxes.tolist() == [[60, 24, 100, 72]]
    assert read(tmp_path, row, objects_format="yolo-polygons").boxes[0, 0] == 40
    row = {"0.txt": "0 0.5 0.5 0.25 0.5" + " 0" * 51}
    assert read(tmp_path, row, objects_format="yolo-pose").boxes.tolist() == [[60, 24, 100, 72]]


@pytest.mark.parametrize(
    "files",
    [
        {"0.txt": "0 0.31\n" + lines("2 {} 0.8", SEGMENTS)},
        {"0.txt": lines("2 {} 0.8", SEGMENTS), "1.txt": "0 0.31"},
        {"0.txt": lines("2 {} 0.8 {id}", SEGMENTS) + "0 0.4 0.4 0.31 9"},
        {"0.txt": lines("2 {}", SEGMENTS) + "0 0.4 0.4 0.4 0.45"},
        {"a.txt": MOT + "1,9,10,10,-8,5,1,-1,-1,-1"},
        {"a.json": coco("bbox", [*SIZED, []])},
    ],
    ids=range(6),
)
def test_a_row_without_area_is_left_out(files, tmp_path):
    with pytest.warns(SemraftWarning, match=f"without area.*{list(files)[-1]}"):
        assert_two_cars(read(tmp_path, files))


def test_sizes_in_the_place_of_corners_are_refused(tmp_path):
    with pytest.raises(ValueError, match="2 of 2 boxes have a negative"):
        read(tmp_path, {"a.csv": "frame,x1,y1,x2,y2\n" + lines("0,{},{},{},{}", SIZED)})


def test_a_second_run_that_is_appended_keeps_the_ids(tmp_path):
    found = read(tmp_path, {"clip_1.txt": 2 * TRACKED})
    assert_two_cars(found)
    assert found.track_ids.tolist() == [5, 6]


def test_only_a_shared_id_is_given_up(tmp_path):
    with pytest.warns(SemraftWarning, match="clip_1.txt.*track id 6"):
        found = read(tmp_path, {"clip_1.txt": TRACKED + "2 0.5 0.1 0.1 0.1 0.8 6"})
    assert found.track_ids.tolist() == [5, -1, -1]
    with pytest.warns(SemraftWarning, match="track id 4"):
        assert_two_cars(to_instances(np.column_stack([BOXES, [4, 4]]), SIZE))


def test_plain_x_and_y_are_rejected_and_can_be_stated(tmp_path):
    rows = [[x + w / 2, y + h / 2, w, h] for x, y, w, h in SIZED]
    files = {"a.csv": "frame,x,y,w,h\n" + lines("0,{},{},{},{}", rows)}
    with pytest.raises(ValueError, match=r"'corners'.*'centers'"):
        read(tmp_path, files)
    assert read(tmp_path, files, objects_format="corners").boxes[0, 0] == rows[0][0]
    assert_two_cars(read(tmp_path, files, objects_format="centers"))


@pytest.mark.parametrize("starts", [("149.9,40.3", "50.3,90.7"), ("139.8,35.3", "44.3,85.4")])
def test_centers_and_corners_are_recognized_from_boxes_that_end_at_the_edge(starts, tmp_path):
    files = {"a.csv": "frame,x,y,w,h\n0,{},20.2,10\n0,{},12,10.6".format(*starts)}
    assert read(tmp_path, files).boxes.tolist() == [[140, 35, 160, 45], [44, 85, 56, 96]]


@pytest.mark.parametrize(("name", "first", "labeled"), [("clip_{}", 1, [2, 5, 8]), ("{}", 0, [0, 3, 6])])
def test_a_stride_is_noticed_and_can_be_stated(name, first, labeled, tmp_path):
    for number, at in enumerate(labeled, first):
        cv2.imwrite(str(tmp_path / f"{name.format(number)}.png"), frame(at)[2].astype(np.uint8))
    with pytest.raises(ValueError, match=r"3 of 9 frames.*objects_step=3"):
        open_for_video(tmp_path, 9)
    source, tracker = open_for_video(tmp_path, 9, objects_step=3), Tracker()
    for at in range(8):
        image, _, true = frame(at)
        found = track_map(follow_source(source, tracker, at, image))
        assert np.mean(found != true * (at >= labeled[0])) <= 0.1 * np.mean(true > 0) * (at not in labeled)


@pytest.mark.parametrize("labeled", [3, 30])
def test_a_table_that_covers_the_selected_frames_needs_no_step(labeled, tmp_path):
    write(tmp_path, "a.csv", "frame,x1,y1,x2,y2\n" + "".join(f"{n},96,40,136,64\n" for n in range(labeled)))
    frames = InputFrames.of_video(tmp_path / "clip.mp4", 258 if labeled == 3 else 350, SIZE, range(2))
    source = open_objects(tmp_path / "a.csv", frames)
    assert source.instances(1, FRAME).boxes.tolist() == [BOXES[0].tolist()]
    source.digest_all_labels()


def test_yolo_needs_no_file_for_a_frame_without_detections(tmp_path):
    assert_two_cars(read(tmp_path, {f"clip_{number}.txt": TRACKED for number in (1, 2, 7)}, 9))


def test_class_0_in_column_7_is_no_score_even_if_a_track_changes_its_class(tmp_path):
    rows = lines("1,{id},{},{},{},{},0,-1,-1,-1", SIZED) + "2,5,0,0,9,9,7,-1,-1,-1"
    assert read(tmp_path, {"a.txt": rows}).classes == ("0", "0")


def test_the_classes_of_mot_are_chosen_by_name_or_number(tmp_path):
    files = {"gt.txt": lines("1,{id},{},{},{},{},0,3,1", SIZED) + "1,9,0,0,9,20,1,1,1\n1,8,60,0,9,9,0,10,1"}
    assert read(tmp_path, files).classes == ("car", "car", "pedestrian")
    for chosen in ("car", "3"):
        assert_two_cars(read(tmp_path, files, object_classes=(chosen,)))


@pytest.mark.parametrize(
    "names", ["[kite, bus, car]", "\n- kite\n- bus\n- car", "\n  0: kite\n  2: car # Any"]
)
def test_the_names_in_data_yaml(names, tmp_path):
    write(tmp_path, "data.yaml", f"names: {names}")
    (tmp_path / "train/labels").mkdir(parents=True)
    assert_two_cars(read(tmp_path / "train/labels", {"0.txt": TRACKED}, object_classes=("car",)))


def test_the_notice_of_no_object_lists_the_classes(tmp_path):
    with pytest.warns(SemraftWarning, match=r"classes: 2\).*no object"):
        read(tmp_path, {"0.txt": TRACKED}, object_classes=("car",))


@pytest.mark.parametrize("path", ["annotations.xml", ""])
def test_xml_names_the_exports_that_work(path, tmp_path):
    write(tmp_path, "annotations.xml", '<?xml version="1.0"?>\n<annotations></annotations>')
    with pytest.raises(ValueError, match="CVAT as COCO"):
        open_for_video(tmp_path / path)


def labelme(*shapes):
    return json.dumps({"shapes": shapes, "imageHeight": SIZE[0], "imageWidth": SIZE[1]})


def rectangle(box, group):
    return {"label": "car", "points": np.reshape(box, (2, 2)).tolist(), "group_id": group}


def test_a_mask_of_labelme_is_exact_and_joins_its_group(tmp_path):
    patch, expected = np.tri(20, 30, dtype=np.uint8), np.zeros(SIZE, np.int32)
    mask = {"shape_type": "mask", "mask": base64.b64encode(cv2.imencode(".png", patch)[1]).decode()}
    shapes = rectangle([11, 7, 40, 26], 4) | mask, rectangle(BOXES[0], 4)
    expected[7:27, 11:41], expected[40:64, 96:136] = patch, 1
    np.testing.assert_array_equal(read(tmp_path, {"0.json": labelme(*shapes)}).ids, expected)


@pytest.mark.parametrize(("later", "tracks"), [(3, [0, 1]), (None, None)])
def test_groups_of_labelme_are_tracks_only_if_all_objects_have_one(later, tracks, tmp_path):
    files = {
        "0.json": labelme(*map(rectangle, BOXES, (0, 1), strict=True)),
        "1.json": labelme(rectangle(BOXES[0], later)),
    }
    found = read(tmp_path, files)
    assert (None if found.track_ids is None else found.track_ids.tolist()) == tracks


def test_the_polygons_in_the_json_of_ultralytics(tmp_path):
    box = {"x1": 0, "y1": 0, "x2": 150, "y2": 90}
    segment = {
        "name": "car",
        "box": box,
        "segments": {"x": POLYGONS[0][::2].tolist(), "y": POLYGONS[0][1::2].tolist()},
    }
    keys = [axis + number for number in "1234" for axis in "xy"]
    oriented = {"name": "car", "box": dict(zip(keys, np.roll(POLYGONS[1], 4).tolist(), strict=True))}
    assert_two_cars(read(tmp_path, {"0.json": json.dumps([segment, oriented])}))


@pytest.mark.parametrize("index", ["", ","], ids=["polars", "pandas"])
def test_the_csv_of_ultralytics_is_read_as_its_json(tmp_path, index):
    segments = {"x": [10.0, 50.0, 30.0], "y": [10.0, 10.0, 40.0]}
    boxes = [
        {"x1": 10.0, "y1": 10.0, "x2": 50.0, "y2": 40.0},
        {"x1": 80.5, "y1": 20, "x2": 120, "y2": 60},
    ]
    rows = [
        {"name": "car", "class": 2, "confidence": 0.9, "box": boxes[0], "track_id": 4, "segments": segments},
        {"name": "person", "class": 0, "confidence": 0.8, "box": boxes[1], "track_id": 7},
    ]
    text = (
        f"{index}name,class,confidence,box,track_id,segments\n"
        f'{index and "0,"}car,2,0.9,"{boxes[0]}",4,"{segments}"\n'
        f'{index and "1,"}person,0,0.8,"{boxes[1]}",7,\n'
    )
    found = read(tmp_path / "csv", {"0.csv": text})
    expected = read(tmp_path / "json", {"0.json": json.dumps(rows)})
    np.testing.assert_array_equal(found.ids, expected.ids)
    assert (found.classes, found.track_ids.tolist()) == (("car", "person"), [4, 7])
    with pytest.raises(ValueError, match="line 3"):
        read(tmp_path / "cut", {"0.csv": text[:-12]})


def test_the_id_of_an_untracked_box_is_no_coordinate(tmp_path):
    assert_two_cars(read(tmp_path, {"0.txt": lines("2 {} 0.8 -1", YOLO)}))


def test_a_batch_of_one_pair_takes_a_list_too():
    (found,) = to_instances_per_pair([to_instances(BOXES, SIZE)], [SIZE])
    assert_two_cars(found)


def test_the_instances_of_an_own_class_are_objects():
    arrays = {"image1": FRAME, "image2": FRAME, "flow": np.zeros((*SIZE, 2), np.float32), "valid": CARS > 0}
    labels = {"labels1": np.full_like(CARS, 255), "class_ids1": CARS.clip(0, 1), "instances1": np.int32(CARS)}
    sample = FlowSample(id="0", scene="yard", dataset="files", **arrays, **labels)
    np.testing.assert_array_equal(objects_of_sample(sample), CARS)
