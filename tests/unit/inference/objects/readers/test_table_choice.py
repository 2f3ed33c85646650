"""Further columns, further tables and further outputs do not change the boxes of a drive."""

import pytest

from semraft import SemraftWarning
from semraft.data.files.pictures import write_ids
from semraft.inference.objects import InputFrames, open_objects, to_instances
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


def test_the_size_of_the_image_does_not_replace_fractions(tmp_path):
    with pytest.raises(ValueError, match="fractions"), pytest.warns(match="'w' in place of 'width'"):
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


def test_the_table_of_a_neighboring_drive_is_reported(tmp_path):
    write_table(tmp_path / "tables" / "west_objects.csv", "person")
    write_ids(OutputFolder(tmp_path / "west").claim("000000.png"), CARS)
    with pytest.warns(SemraftWarning, match="named after west"):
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
    with pytest.warns(SemraftWarning, match="objects_format"):
        assert open_for_video(tmp_path).instances(0, FRAME).classes == ("truck",)
    assert open_for_video(tmp_path, objects_format="mask").instances(0, FRAME).count == 2
