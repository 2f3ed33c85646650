"""Boxes, polygons and encoded masks in text and JSON files."""

import json
import sys

import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.objects.boxes import text_files
from semraft.data.objects.boxes.run_lengths import run_length_detection
from semraft.data.objects.detections import Detection, paint
from semraft.sample import DamagedFile
from tests.unit.data.objects.detection_forms import MOT, POLYGONS, SEGMENTS, SIZED, YOLO, coco, lines, write
from tests.unit.inference.objects.drawn import (
    BOXES,
    CARS,
    FRAME,
    SIZE,
    WIDTH,
    assert_two_cars,
    open_for_video,
)

COMPRESSED = ["XQ9h0X2" + "0" * 77 + "hV2", "\\a1P1P2" + "0" * 77 + "df9"]  # As pycocotools encodes them.


def runs(number):
    changes = np.flatnonzero(np.diff((number == CARS).T.ravel())) + 1
    return np.diff([0, *changes, CARS.size]).tolist()


KITTI = "Car 0 0 -1.5 {} {} {} {} 1.5 1.6 3.9 1 2 20 0"
RESULTS = [{"image_id": 0, "category_id": 3, "bbox": box, "score": 0.9} for box in SIZED]
SHAPES = [
    {"label": "car", "points": BOXES[0].reshape(2, 2)[::-1].tolist(), "shape_type": "rectangle"},
    {"label": "car", "points": POLYGONS[1].reshape(4, 2).tolist(), "shape_type": "polygon"},
    {"label": "lane", "points": [[0, 0], [99, 90]], "shape_type": "line"},
]
FILES = {
    "yolo": ("00000.txt", lines("2 {}", YOLO), "2", None),
    "yolo, scores": ("00000.txt", lines("2 {} 0.8", YOLO) + "2 0.5 0.5 0.9 0.9 0.01\n", "2", None),
    "yolo, tracks": ("clip_1.txt", lines("2 {} {id}", YOLO), "2", [5, 6]),
    "yolo, scores and tracks": ("00000.txt", lines("2 {} 0.8 {id}", YOLO), "2", [5, 6]),
    "yolo, decimal commas": ("00000.txt", lines("2 {}\r", YOLO).replace(".", ","), "2", None),
    "yolo segments": ("00000.txt", lines("2 {}", SEGMENTS), "2", None),
    "yolo segments, scores and tracks": ("00000.txt", lines("2 {} 0.8 {id}", SEGMENTS), "2", [5, 6]),
    "mot": ("tracks.txt", MOT, None, [5, 6]),
    "mot detections": ("det/det.txt", lines("1, -1, {}, {}, {}, {}, 31.5", SIZED), None, None),
    "mot truth": (
        "gt.txt",
        lines("1,{id},{},{},{},{},0,3,0.8", SIZED) + "1,9,0,0,50,50,0,9,1",
        "car",
        [5, 6],
    ),
    "mot from a spreadsheet": (
        "a.csv",
        "\ufeffDay 3\n\n" + MOT.replace(",", ";").replace(".", ","),
        None,
        [5, 6],
    ),
    "mots": ("0002.txt", lines("0 {id} 1 96 160 {}", zip(COMPRESSED)), "car", [5, 6]),
    "header": (
        "a.csv",
        "name ,xmin ,ymin ,xmax ,ymax ,frame\n" + lines("car,{},{},{},{},0", BOXES),
        "car",
        None,
    ),
    "kitti": ("000000.txt", lines(KITTI, BOXES), "Car", None),
    "kitti tracking": (
        "0003.txt",
        lines("0 {id} " + KITTI, BOXES) + "0 -1 " + KITTI.replace("Car", "DontCare").format(0, 0, 30, 30),
        "Car",
        [5, 6],
    ),
    "coco boxes": ("a.json", coco("bbox", SIZED), "car", None),
    "coco at twice the size": ("a.json", coco("bbox", (2 * np.array(SIZED)).tolist(), 2), "car", None),
    "coco polygons": ("a.json", coco("segmentation", [[one.tolist()] for one in POLYGONS]), "car", None),
    "coco runs": (
        "a.json",
        coco("segmentation", [{"size": SIZE, "counts": runs(n)} for n in (1, 2)]),
        "car",
        None,
    ),
    "coco compressed": (
        "a.json",
        coco("segmentation", [{"size": SIZE, "counts": c} for c in COMPRESSED]),
        "car",
        None,
    ),
    "coco results": (
        "a.json",
        json.dumps([*RESULTS, RESULTS[0] | {"bbox": [0, 0, 9, 9], "score": 0.01}]),
        "3",
        None,
    ),
    "labelme": (
        "00000.json",
        json.dumps({"shapes": SHAPES, "imageHeight": 96, "imageWidth": 160}),
        "car",
        None,
    ),
}


@pytest.mark.parametrize("kind", FILES)
def test_every_format_gives_the_two_cars(kind, tmp_path):
    name, text, class_name, tracks = FILES[kind]
    source = open_for_video(write(tmp_path, name, text))
    found = source.instances(0, FRAME)
    assert_two_cars(found)
    assert found.classes == (class_name and (class_name,) * 2)
    assert (None if found.track_ids is None else found.track_ids.tolist()) == tracks
    assert "2 objects cover 14.6%" in source.description


def test_a_round_mask_decodes_exactly():
    """Unlike those of a box, its runs grow and shrink, so their stored differences have both signs."""
    y, x = np.mgrid[:12, :14]
    found = run_length_detection(12, 14, "W1562N2O00000001N2Nf0")  # As pycocotools encodes it.
    np.testing.assert_array_equal(found.outline(), (x - 7) ** 2 + (y - 5) ** 2 <= 20)
    assert found.box == (3, 1, 12, 10)


def test_a_polygon_is_not_its_box(tmp_path):
    found = open_for_video(write(tmp_path, "0.txt", "0 0 0 0.5 0 0 0.5")).instances(0, FRAME)
    assert found.ids.mean() == pytest.approx(1 / 8, rel=0.05)
    assert found.ids[5, 5] > found.ids[40, 70]


def test_yolo_takes_class_names_and_ignores_the_annotated_frames(tmp_path):
    write(tmp_path, "labels/0.txt", lines("1 {}", YOLO) + "0 0.5 0.1 0.1 0.1\n")
    write(tmp_path, "classes.txt", "kite\ncar\n")
    (tmp_path / "0.pgm").write_bytes(b"P5 160 96 255\n" + np.random.default_rng(0).bytes(CARS.size))
    assert open_for_video(tmp_path).instances(0, FRAME).classes == ("car", "car", "kite")
    for chosen in ("Car", "1"):
        assert_two_cars(open_for_video(tmp_path, object_classes=(chosen,)).instances(0, FRAME))


def test_nearer_and_smaller_boxes_stay_visible():
    far, near, inside, repeated = (10, 10, 60, 50), (40, 20, 150, 90), (70, 30, 90, 50), (41, 20, 150, 90)
    found = paint(
        [
            Detection(box, score=score)
            for box, score in ((near, 0.9), (far, 0.8), (inside, 0.7), (repeated, 0.5))
        ],
        SIZE,
    )
    assert found.count == 3
    assert found.ids[[15, 40, 40, 80], [20, 50, 80, 80]].tolist() == [2, 1, 3, 1]


@pytest.mark.parametrize(
    ("name", "text", "place"),
    [
        ("a.txt", MOT + "2,5,10,10,abc,5,1,-1,-1,-1\n", "line 3.*abc"),
        ("a.txt", MOT + "2,5,10,10", "line 3"),
        ("a.txt", MOT + "2,5,10,10,nan,5,1,-1,-1,-1\n", "line 3"),
        ("a.txt", "1,5,n/a,10,8,5,1,-1,-1,-1\n" + MOT, "line 1.*n/a"),
        ("a.txt", "1,5,10\n" + MOT, "1,5,10"),
        ("a.txt", "a,b,c,d,e,f,g,h,i,j\n" + MOT, "header"),
        ("a.txt", MOT.replace("-1", "(1)"), r"line 1.*\(1\)"),
        ("a.txt", MOT * 11, "22 objects"),
        ("0.txt", "2 0.5 0.5 0.1 0.1\n2 100 50 20 20\n", "line 2.*fractions"),
        ("0.txt", "hello\n", "line 1"),
        ("a.json", json.dumps(RESULTS, indent=1)[:-40], r"line \d\d"),
        ("a.json", json.dumps([RESULTS[0], RESULTS[1] | {"score": "high"}]), r"\[1\].score"),
        ("a.json", json.dumps([RESULTS[0], RESULTS[1] | {"bbox": [1, 2]}]), r"\[1\].*bbox"),
        ("a.json", coco("segmentation", [[[1, 2, [3]]]]), r"annotations\[0\]"),
        ("a.json", coco("segmentation", [{"size": SIZE, "counts": COMPRESSED[0][:-1]}]), r"annotations\[0\]"),
        ("a.json", coco("segmentation", [{"size": [10**6] * 2, "counts": [10**12]}]), "1000000x1000000"),
        ("a.json", '{"info": ' + "[" * 10**5, "line 1"),
        ("a.json", '{"frames": []}', "annotations"),
    ],
    ids=range(18),
)
def test_a_malformed_file_is_named_with_the_place(name, text, place, tmp_path, monkeypatch):
    monkeypatch.setattr("semraft.data.objects.boxes.detection_files.MAX_OBJECTS", 20)
    with pytest.raises(DamagedFile, match=f"{name}.*{place}") as raised:
        open_for_video(write(tmp_path, name, text))
    assert "\n" not in str(raised.value)


def test_an_oversized_file_is_not_read(tmp_path):
    with (tmp_path / "a.json").open("wb") as file:
        file.truncate(text_files.MAX_FILE_BYTES + 1)
    with pytest.raises(DamagedFile, match="512 MB"):
        open_for_video(tmp_path / "a.json")


@pytest.mark.parametrize(("factor", "named"), [(4, "resolution"), (1 / WIDTH, "fractions")])
def test_boxes_in_other_units_are_refused(factor, named, tmp_path):
    with pytest.raises(ValueError, match=named):
        open_for_video(write(tmp_path, "a.txt", lines("1,{id},{},{},{},{},1", factor * np.array(SIZED))))


def test_a_score_that_leaves_nothing_is_reported(tmp_path):
    with pytest.warns(SemraftWarning, match="no object.*min_score"):
        open_for_video(write(tmp_path, "a.txt", MOT), min_score=0.95)


@pytest.mark.parametrize(("options", "reason"), [({}, "0.25"), ({"min_score": 0.3}, "min_score")])
def test_the_description_blames_only_a_stated_option(options, reason, tmp_path):
    source = open_for_video(write(tmp_path, "a.txt", f"{MOT}1,9,60,10,20,20,0.1,-1,-1,-1\n"), **options)
    assert f"1 of 3 left out for a score below {reason};" in source.description


@pytest.mark.extended
def test_the_work_grows_linearly_with_the_frames(tmp_path):
    def count_calls(frames):
        write(tmp_path, "a.txt", "".join(f"{frame + 1},1,10,10,20,20,1\n" for frame in range(frames)))
        calls = []
        sys.setprofile(lambda *_: calls.append(None))
        try:
            open_for_video(tmp_path / "a.txt", frames)
        finally:
            sys.setprofile(None)
        return len(calls)

    assert count_calls(400) < 8 * count_calls(50)


def test_a_minimum_score_for_labels_without_scores_is_reported(tmp_path):
    open_for_video(write(tmp_path, "a.txt", MOT), min_score=0.5)
    np.save(tmp_path / "ids.npy", CARS)
    write(tmp_path, "a.txt", MOT.replace("0.9", "-1"))
    for path in (tmp_path / "a.txt", tmp_path / "ids.npy"):
        with pytest.warns(SemraftWarning, match="min_score has no effect"):
            assert_two_cars(open_for_video(path, min_score=0.5).instances(0, FRAME))


def test_a_numbered_list_keeps_its_numbers_beside_the_truth_of_mot(tmp_path):
    write(tmp_path, "labels.txt", "3: car\n7: bus\n")
    path = write(tmp_path, "gt.txt", "1,1,10,20,30,40,1,7,1\n1,2,60,20,30,40,1,3,1\n")
    assert open_for_video(path).instances(0, FRAME).classes == ("bus", "car")


def test_a_list_that_no_file_needs_may_be_ambiguous(tmp_path):
    write(tmp_path, "classes.txt", "Streets\ncar\nbus")
    assert_two_cars(open_for_video(write(tmp_path, "a.json", coco("bbox", SIZED))).instances(0, FRAME))


def read_two_classes(folder, name, content):
    (folder / "0.txt").write_text("0 0.2 0.5 0.1 0.2\n1 0.6 0.5 0.1 0.2\n", "utf-8")
    (folder / name).write_bytes(content)
    return open_for_video(folder / "0.txt").instances(0, FRAME).classes


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("Classes.TXT", b"person\ncar\n"),
        ("OBJ.NAMES", "person\r\ncar".encode("utf-16")),
        ("data.YAML", b"names: [person, car]"),
        ("classes.txt", b'# Classes\n"person";\n"car";\n'),
        ("classes.txt", b"person\r\r\ncar\r\r\n"),
        ("classes.txt", b"0: person\n1: car\n"),
        ("classes.txt", b"5: bus\n1: car\n0: person\n"),
        ("classes.txt", b"person\ncar\n\ntruck\n"),
        ("classes.txt", b"\nperson\n  \ncar\n"),
        ("classes.txt", b"person;red\ncar;blue\n"),
        ("classes.txt", b"1,person\n2,car\n"),
        ("classes.txt", b"1. person\n2. car\n3. truck\n"),
        ("classes.txt", b"labels\nperson\ncar\n"),
    ],
)
def test_a_list_of_classes_is_read_as_people_save_it(name, content, tmp_path):
    assert read_two_classes(tmp_path, name, content) == ("person", "car")


@pytest.mark.parametrize(
    ("name", "content", "cause", "classes"),
    [
        ("classes.txt", b"", "no class", ("0", "1")),
        ("classes.txt", b"person\n", "class 1", ("person", "1")),
        ("data.yaml", b"names: []", "names", ("0", "1")),
        ("data.yaml", b"names:\n\t0: person", "line 2", ("0", "1")),
    ],
)
def test_a_doubtful_list_of_classes_is_named_with_the_cause(name, content, cause, classes, tmp_path):
    with pytest.warns(SemraftWarning, match=f"{name}.*{cause}"):
        assert read_two_classes(tmp_path, name, content) == classes
