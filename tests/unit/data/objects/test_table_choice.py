"""Further columns, further tables and further outputs do not change the boxes of a drive."""

import warnings

import pytest

from semraft import SemraftWarning
from semraft.data.files.pictures import write_ids
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.sources import open_objects
from semraft.storage.output_folder import OutputFolder
from tests.unit.inference.objects.drawn import BOXES, CARS, FRAME, SIZE, open_for_video

pytestmark = pytest.mark.filterwarnings("error", "ignore:.*'object_id' is ignored")


def read_lines(folder, lines):
    (folder / "0.csv").write_text("\n".join(lines), "utf-8")
    return to_instances(folder / "0.csv", SIZE)


@pytest.mark.parametrize(
    "further",
    [
        ("bbox_width,bbox_height", "0.25,0.25", "0.25,0.333"),
        ("category", "vehicle", "vehicle"),
        ("class", "vehicle", "vehicle"),
        ("id,object_id", ",car-a", ",car-b"),
        ("left,top", "1.5,0.4", "-2.5,0.3"),
        ("width,height", "180,150", "250,380"),
        ("width", "narrow", "wide"),
    ],
)
def test_further_columns_leave_a_complete_table_as_it_is(further, tmp_path):
    lines = "filename,x1,y1,x2,y2,name", "0.png,96,40,136,64,car", "0.png,16,44,56,76,truck"
    found = read_lines(tmp_path, map(",".join, zip(lines, further, strict=True)))
    assert found.boxes.tolist() == BOXES.tolist()
    assert found.classes == ("car", "truck")


@pytest.mark.parametrize(
    ("box", "titles", "cells"),
    [
        ("bb_left,bb_top,bb_width,bb_height", "x1,y1,x2,y2", "25,50,55,58"),
        ("x,y,w,h", "cx,cy", "33.2,50.4"),
        ("x1,y1,w,h", "cx,cy", "33.2,50.4"),
    ],
)
def test_points_inside_a_box_leave_it_as_it_is(box, titles, cells, tmp_path):
    found = read_lines(tmp_path, [f"{titles},{box}", f"{cells},20,30,40,36"])
    assert found.boxes.tolist() == [[20, 30, 60, 66]]


@pytest.mark.parametrize(
    "lines",
    [
        ("bb_left,bb_top,bb_width,bb_height,xmin,ymin,xmax,ymax", "20,30,40,36,20,30,50,50"),
        ("x,y,w,h,x1,y1,x2,y2", "20,30,40,36,25,50,55,58"),
        ("x,y,w,h,center_x,center_y", "20,30,40,36,24,35"),
    ],
)
def test_two_families_that_give_other_boxes_are_rejected(lines, tmp_path):
    with pytest.raises(ValueError, match=f"'{lines[0].split(',')[2 * ('bb' in lines[0])]}'.*rename"):
        read_lines(tmp_path, lines)


@pytest.mark.parametrize(
    "lines",
    [
        ("x,y,w,h,cx,cy", "96,40,40,24,116,52"),
        ("x,y,w,h,x1,y1,x2,y2", "116,52,40,24,96,40,136,64"),
        ("width,height,xmin,ymin,xmax,ymax,cx,cy", "160,96,96,40,136,64,116,52"),
        ("left,top,right,bottom,x,y", "96,40,136,64,12.5,30.5"),
        ("x,y,x2,y2", "96,40,136,64"),
    ],
)
def test_titles_that_give_only_one_box_cause_no_warning(lines, tmp_path):
    assert read_lines(tmp_path, lines).boxes.tolist() == [[96, 40, 136, 64]]


@pytest.mark.parametrize("box", [("xmin,ymin,xmax,ymax", "80,30,120,70"), ("left,top,w,h", "86,36,28,28")])
def test_the_corners_of_an_oriented_box_outline_it(box, tmp_path):
    lines = "frame,x1,y1,x2,y2,x3,y3,x4,y4", "0,80,50,100,30,120,50,100,70"
    with warnings.catch_warnings(action="ignore"):
        found = read_lines(tmp_path, map(",".join, zip(lines, box, strict=True)))
    assert found.ids[[50, 37], [82, 87]].tolist() == [1, 0]


def number_points(style, numbers):
    """Return the titles and the cells of points inside the box [20, 30, 70, 80]."""
    titles = ",".join(style.format(number, number) for number in numbers)
    return titles, ",".join(f"{35 + 2 * number},{40 + 7 * number % 30}" for number in numbers)


@pytest.mark.parametrize("style", ["x{},y{}", "X_{},Y_{}"])
@pytest.mark.parametrize("numbers", [range(1, 4), range(1, 5), range(1, 6), range(17), range(2)], ids=str)
@pytest.mark.parametrize("box", [("xmin,ymin,xmax,ymax", "20,30,70,80"), ("cx,cy,w,h", "45,55,50,50")])
def test_numbered_points_leave_the_box_as_it_is(box, numbers, style, tmp_path):
    lines = zip(("frame", "0"), number_points(style, numbers), box, strict=True)
    with warnings.catch_warnings(action="error"):
        assert read_lines(tmp_path, map(",".join, lines)).boxes.tolist() == [[20, 30, 70, 80]]


@pytest.mark.parametrize("numbers", [range(1, 4), range(1, 6), range(4)], ids=str)
def test_numbered_points_alone_are_no_box(numbers, tmp_path):
    with pytest.raises(ValueError, match=f"'x{numbers[0]}' to 'y{numbers[-1]}'.*xmin"):
        read_lines(tmp_path, number_points("x{},y{}", numbers))


@pytest.mark.parametrize(
    "lines",
    [
        ("frame,X_1,Y_1,X_2,Y_2,X_3,Y_3,X_4,Y_4", "0,80,50,100,30,120,50,100,70"),
        ("frame,x1,y1,x2,y2,x3,y3,x4,y4,x5,y5", "0,80,50,100,30,120,50,100,70,80,50"),
    ],
)
def test_four_corners_alone_are_an_oriented_box(lines, tmp_path):
    assert read_lines(tmp_path, lines).ids[[50, 37, 65], [82, 87, 100]].tolist() == [1, 0, 1]


def test_the_size_of_the_image_does_not_replace_fractions(tmp_path):
    with pytest.raises(ValueError, match=r"'w' and 'width'"):
        read_lines(tmp_path, ["x_center,y_center,w,h,width,height", "0.5,0.6,0.2,0.2,160,96"])


def write_table(path, name, frame="000000"):
    """Write a table as `predict` does, with one object of this class or with none."""
    row = f"{frame},0,0,labeled,{name},96,40,136,64" if name else ""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"name,frame,time_s,source,class,left,top,right,bottom\n{row}", "utf-8")


def read_classes(objects, drive):
    images = [drive / f"00000{number}.png" for number in range(3)]
    return open_objects(objects, InputFrames.of_images(images, SIZE)).instances(images[0], FRAME).classes


@pytest.mark.parametrize("pattern", ["{}.csv", "{}_objects.csv", "{}/data_objects.csv"])
def test_each_drive_gets_its_own_table(pattern, tmp_path):
    drives = {"east": "truck", "west": "person", "0001": "car", "empty": None}
    for drive, name in drives.items():
        write_table(tmp_path / pattern.format(drive), name)
    for drive, name in drives.items():
        assert read_classes(tmp_path, tmp_path / drive / "data") == (name and (name,))
    with pytest.raises(ValueError, match="several sequences"):
        read_classes(tmp_path, tmp_path / "north" / "data")


def open_drives(folder, drives, used=slice(None)):
    images = [folder / "drives" / drive / f"00000{number}.png" for drive in drives for number in range(3)]
    return open_objects(folder, InputFrames.of_images(images, SIZE, images[used])), images[::3]


@pytest.mark.parametrize("pattern", ["{}.csv", "{}_objects.csv", "{}/data_objects.csv"])
def test_a_folder_of_drives_with_equal_frame_names_gets_its_tables(pattern, tmp_path):
    for drive, name in {"east": "truck", "west": "person", "empty": None}.items():
        write_table(tmp_path / pattern.format(drive), name)
    source, firsts = open_drives(tmp_path, ["east/data", "west/data", "empty/data"])
    assert [source.instances(image, FRAME).classes for image in firsts] == [("truck",), ("person",), None]


def test_a_drive_without_a_table_is_reported_and_gets_no_other(tmp_path):
    write_table(tmp_path / "east.csv", "truck")
    write_table(tmp_path / "west.csv", "person")
    with pytest.warns(SemraftWarning, match="north"):
        source, firsts = open_drives(tmp_path, ["east", "north"])
    assert [source.instances(image, FRAME).count for image in firsts] == [1, 0]


def test_all_ranges_share_a_digest_that_covers_only_the_drives_of_the_input(tmp_path):
    def digest_ranges():
        ranges = slice(0, 2), slice(3, 5), slice(None)
        return {open_drives(tmp_path, ["east", "west"], used)[0].digest_all_labels() for used in ranges}

    write_table(tmp_path / "east.csv", "truck")
    write_table(tmp_path / "west.csv", "person")
    (digest,) = digest_ranges()
    write_table(tmp_path / "north.csv", "car")
    assert digest_ranges() == {digest}
    write_table(tmp_path / "west.csv", "car")
    assert digest not in digest_ranges()


def test_the_table_of_a_neighboring_drive_is_rejected(tmp_path):
    write_table(tmp_path / "tables" / "west_objects.csv", "person")
    write_ids(OutputFolder(tmp_path / "west").claim("000000.png"), CARS)
    with pytest.raises(ValueError, match="named after west"):
        read_classes(tmp_path / "tables", tmp_path / "east")


def test_an_output_folder_gives_its_table_or_else_its_masks(tmp_path):
    out = OutputFolder(tmp_path)
    for name in ("clip_settings.json", "clip_pairs.csv", "clip_000000_flow.png", "clip_000000.npy"):
        out.claim(name).write_text("{}", "utf-8")
    with pytest.raises(ValueError, match="formats"):
        open_for_video(tmp_path)
    write_ids(out.claim("clip_000000_moving.png"), CARS)
    assert open_for_video(tmp_path).instances(0, FRAME).count == 2
    write_table(out.claim("clip_objects.csv"), "truck", "clip_000000")
    assert open_for_video(tmp_path).instances(0, FRAME).classes == ("truck",)
    assert open_for_video(tmp_path, objects_format="mask").instances(0, FRAME).count == 2
