"""A table of boxes gives each frame its own boxes, or is rejected with its line."""

import json

import pytest

from semraft import SemraftWarning
from semraft.data.files.pictures import write_ids
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects.sources import open_objects
from semraft.inference.objects.traffic import follow_source
from semraft.sample import DamagedFile
from tests.unit.data.objects.detection_forms import MOT, SIZED, YOLO, lines, write
from tests.unit.inference.objects.drawn import BOXES, CARS, FRAME, SIZE, assert_two_cars, open_for_video

CORNERS = "frame,x1,y1,x2,y2"
TABLES = {
    "tabs and an index": f",{CORNERS}\n{lines('{id},0,{},{},{},{}', BOXES)}".replace(",", "\t"),
    "a comment above blanks": f"# {CORNERS}\n# more\n" + lines("0 {} {} {} {}", BOXES),
    "blanks above commas": "frame x1 y1 x2 y2\n" + lines("0,{},{},{},{}", BOXES),
    "a row of units": f"{CORNERS}\n,px,px,px,px\n" + lines("0,{},{},{},{}", BOXES),
    "aligned": "frame   x1  y1  x2  y2\n" + lines("    0  {}  {}  {}  {}", BOXES),
    "some titles of MOT": "frame,id,left,top,width,height\n" + MOT + "2,5,9,9,9,9,1,-1,-1,-1",
    "numbered columns": "0,1,2,3,4,5,6,7,8,9\n" + MOT,
    "titles of YOLO": "class x y w h\n" + lines("2 {} 0.9", YOLO),
    "placeholders": f"{CORNERS},id,score\n" + lines("0,{},{},{},{},NA,nan", BOXES) + "1,,,,,,",
    "another resolution": "filename,width,height,xmin,ymin,xmax,ymax\n"
    + lines("0.jpg,80,48,{},{},{},{}", BOXES // 2),
    "a file for each object": f"{CORNERS},id,file\n" + lines("0,{},{},{},{},{id},masks/{id}.npy", BOXES),
    "a second box": f"{CORNERS},x1_2,y1_2,x2_2,y2_2\n" + lines("0,{},{},{},{},1,2,30,40", BOXES),
    "a hyphen in a class": f"{CORNERS},class\n" + lines("0,{},{},{},{},road-user", BOXES),
}


@pytest.mark.parametrize("form", TABLES)
def test_the_tables_of_scripts_give_the_two_cars(form, tmp_path):
    assert_two_cars(open_for_video(write(tmp_path, "0.txt", TABLES[form])).instances(0, FRAME))


def test_a_box_beside_points_with_other_numbers_is_rejected(tmp_path):
    text = f"{CORNERS},x12,y12,x22,y22\n" + lines("0,{},{},{},{},1,2,30,40", BOXES)
    with pytest.raises(DamagedFile, match=r"4 points.*xmin"):
        open_for_video(write(tmp_path, "a.csv", text))


def test_three_keypoints_from_0_are_not_a_box_and_its_center(tmp_path):
    with pytest.raises(DamagedFile, match="3 points"):
        open_for_video(write(tmp_path, "a.csv", f"{CORNERS},x0,y0\n0,20,30,50,60,5,40"))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{CORNERS}\n1,0,10,20,30,40", "line 2: has 6 cells"),
        (f"{CORNERS}\n0,7,10,20,30,40\n1,7,10,20,30,40", "line 2: has 6 cells"),
        ("frame id x1 y1 x2 y2 class\n0  10 20 30 40 50", "line 2: has only 6"),
        (f"{CORNERS}\n0,10,20,30,40,1\n0,10,20,30,40,1,1", "line 2: has 6 cells"),
        (f"video,{CORNERS}\n" + lines("{},{},10,20,30,40", ["a0", "a1", "b0"]), "line 4: both a and b"),
        (f"clip,{CORNERS},id\n" + lines("{},{},10,20,30,40,7", ["a0", "b0", "a1"]), "line 3: both a and b"),
        (f"clip,{CORNERS}\n" + lines("{},{},10,20,30,40", ["a0", "b0", "a1"]), "line 3: both a and b"),
        (f'{CORNERS}\n0,"1,020",20.5,"1,280",40', "line 2.*ambiguous"),
    ],
    ids=[
        "row names",
        "an untitled id",
        "an empty cell between blanks",
        "uneven rows",
        "two videos",
        "two cameras",
        "two cameras without ids",
        "thousands",
    ],
)
def test_a_row_that_would_be_misread_is_rejected(text, cause, tmp_path):
    with pytest.raises(DamagedFile, match=rf"a\.csv: {cause}"):
        open_for_video(write(tmp_path, "a.csv", text))


@pytest.mark.parametrize("first", ["", "1"])
def test_a_generated_track_id_is_not_the_id_of_a_later_object(first, tmp_path):
    rows = f"0,10,20,30,40,{first}\n0,50,20,70,40,\n1,50,20,70,40,\n1,100,50,120,70,2"
    source = open_for_video(write(tmp_path, "a.csv", f"{CORNERS},id\n{rows}"), 3)
    tracker = Tracker()
    before, after = (follow_source(source, tracker, frame, FRAME) for frame in range(2))
    assert 2 not in before.track_ids
    assert set(after.track_ids) == {2, before.track_ids[before.ids[30, 60] - 1]}


@pytest.mark.parametrize("times", [("0.05", "0.5", "0.95"), ("0.5", "0.55", "0.6"), ("9.95", "10", "10.05")])
@pytest.mark.parametrize("title", ["frame", "filename"])
def test_frames_with_decimal_times_get_their_own_boxes(times, title, tmp_path):
    images = [tmp_path / f"frame_{time}.png" for time in times]
    rows = [(at if title == "frame" else image.name, at) for at, image in enumerate(images)]
    write(tmp_path, "a.csv", f"{title},x1,y1,x2,y2\n" + lines("{},{},20,30,40", rows))
    source = open_objects(tmp_path / "a.csv", InputFrames.of_images(sorted(images), SIZE))
    assert [source.instances(image, FRAME).boxes[0, 0] for image in images] == [0, 1, 2]


@pytest.mark.parametrize("stems", [("001", "002"), ("bridge", "square")])
@pytest.mark.parametrize("file", ["boxes.csv", "boxes.json"])
def test_a_single_pair_gets_only_the_boxes_of_its_image(stems, file, tmp_path):
    images = [tmp_path / f"{stem}.png" for stem in stems]
    titles = ["filename", "xmin", "ymin", "xmax", "ymax"]
    rows = [[image.name, *box] for image, box in zip(images, BOXES.tolist(), strict=True)]
    write(tmp_path, "boxes.csv", lines("{},{},{},{},{}", [titles, *rows]))
    write(tmp_path, "boxes.json", json.dumps([dict(zip(titles, row, strict=True)) for row in rows]))
    for image, box in zip(images, BOXES.tolist(), strict=True):
        source = open_objects(tmp_path / file, InputFrames.of_images(images, SIZE, [image]))
        assert source.instances(image, FRAME).boxes.tolist() == [box]


def test_boxes_that_may_belong_to_other_frames_are_reported(tmp_path):
    frames = InputFrames.of_images([tmp_path / "a.png"], SIZE)
    write(tmp_path, "boxes.csv", "time,left,top,w,h\n" + lines("0.{id},{},{},{},{}", SIZED))
    with pytest.warns(SemraftWarning, match="time"):
        open_objects(tmp_path / "boxes.csv", frames)
    write(tmp_path, "boxes.csv", "file,left,top,w,h\n" + lines("b.png,{},{},{},{}", SIZED))
    with pytest.raises(ValueError, match=r"image b.*a\.png"):
        open_objects(tmp_path / "boxes.csv", frames)


def test_the_labels_of_another_video_are_rejected_unless_their_start_is_stated(tmp_path):
    write(tmp_path, "labels/north.txt", MOT)
    (tmp_path / "north.mp4").touch()
    assert_two_cars(open_for_video(tmp_path / "labels", name=tmp_path / "north.mp4").instances(0, FRAME))
    with pytest.raises(ValueError, match=r"north\.mp4.*south\.mp4.*objects_start"):
        open_for_video(tmp_path / "labels", name=tmp_path / "south.mp4")
    source = open_for_video(tmp_path / "labels", name=tmp_path / "south.mp4", objects_start=1)
    assert_two_cars(source.instances(0, FRAME))


def test_a_choice_of_classes_among_masks_without_classes_is_reported(tmp_path):
    write_ids(tmp_path / "0.png", CARS)
    with pytest.warns(SemraftWarning, match="object_classes has no effect"):
        open_for_video(tmp_path, objects_format="instances", object_classes=("car",))
