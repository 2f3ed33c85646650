"""A list of classes gives each class its number, or is rejected as ambiguous."""

import pytest

from semraft.data.objects.class_names import read_class_names
from semraft.data.objects.name_lists import read_name_list

STREET = {0: "person", 2: "car", 5: "bus"}


def read_for_objects(path):
    return {entry.number: entry.name for entry in read_class_names(path)}


def read_for_masks(path):
    return {entry.id: entry.name for entry in read_name_list(path)}


@pytest.fixture(params=[read_for_objects, read_for_masks])
def read(request, tmp_path):
    def read_text(text):
        path = tmp_path / "class_names.txt"
        path.write_text(text, "utf-8")
        return request.param(path)

    return read_text


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("title", ["", "id,name\n", "Street classes\n\n"])
@pytest.mark.parametrize(
    "form", ["{}: {}", "{} {}", "{}\t{}", '"{}","{}"', "{};{};", "{} = {}", "{}. {}", "{} - {}", " {}: '{}',"]
)
def test_a_numbered_line_keeps_its_number(title, form, read):
    assert read(title + "\n".join(form.format(*entry) for entry in STREET.items())) == STREET


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    "names",
    [
        ["traffic light", "car"],
        ["Person", "Car"],
        ["_background_", "car"],
        ["stop", "50 km/h", "3-wheeler", "yield"],
        ["road", "car", "2 wheeler", "3 wheeler"],
        ["road", "car", "2 wheeler"],
        ["20 km/h", "30 km/h"],
        ["Background", "car"],
        ["N/A", "person"],
        ["label"],
        ["class 8 truck", "car", "bus", "person"],
        ["lane 1", "lane 2"],
        ["class 0", "class 1"],
        ["1", "2", "3"],
    ],
    ids=" ".join,
)
def test_plain_names_count_from_0(names, read):
    assert read("\n".join(names)) == dict(enumerate(names))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("0: name\n1: date", {0: "name", 1: "date"}),
        ("0: name\ndate", {0: "name", 1: "date"}),
        ("0: 20 km/h\n1: 30 km/h", {0: "20 km/h", 1: "30 km/h"}),
        ("0,20 km/h\n1,30 km/h", {0: "20 km/h", 1: "30 km/h"}),
        ("background\n1 car", {0: "background", 1: "car"}),
        ("7: road\n26: car", {7: "road", 26: "car"}),
        ("7 road\n26 car", {7: "road", 26: "car"}),
        ("class_name\ncone\nbarrel", {0: "cone", 1: "barrel"}),
        ("1 cone\n2 barrel", {1: "cone", 2: "barrel"}),
        ("1: car\n2: bus", {1: "car", 2: "bus"}),
        ("0: car\n5: bus\nvan", {0: "car", 5: "bus", 6: "van"}),
        ("Streets\n0: car", {0: "car"}),
    ],
)
def test_numbers_settle_an_ambiguity(text, names, read):
    assert read(text) == names


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    "text",
    [
        "labels\ncar\nbus",
        "Street classes\n\ncar\nbus",
        "Class names:\n\ncar\nbus",
        "Streets\n=======\ncar\nbus",
        "2\ncar\nbus",
        "car\n\nbus",
        "car,ok\nbus,ok",
        "Streets\ncar:0,0,142::\nbus:0,60,100::",
    ],
)
def test_a_clear_title_and_a_second_column_are_left_out(text, read):
    assert read(text) == {0: "car", 1: "bus"}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('car\n"big\nbus"', "line 2.*quotation"),
        ("Streets\ncar", "'Streets' or 'car'.*line 1 is a title"),
        ("My detector\nCar", "line 1 is a title"),
        ("name\ndate\ntotal", "line 1 is a title"),
        ("label\ncar\nbus", "line 1 is a title"),
        ("other categories\ncar\nbus", "line 1 is a title"),
        ("id card\n1 car\n2 bus", "line 1 is a title"),
        ("1. car\n2. bus", "count the lines"),
        ("30 zone\n50 limit", "belong to the names"),
        ("0-car\n5-bus", "numbers of the classes"),
        ("car = 0\nbus = 5", "numbers of the classes"),
    ],
)
def test_an_ambiguous_list_is_rejected(text, cause, read):
    with pytest.raises(ValueError, match=rf"class_names\.txt.*{cause}.*`0: person`"):
        read(text)


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("1. person\n2. car\n3. truck", {0: "person", 1: "car"}),
        ("1: person\n2: car\n3: truck", {0: "person", 1: "car"}),
        ("1. person\n2. car\n3. truck", {3: "truck"}),
        ("BMW\ncar\nbus", {0: "BMW", 2: "bus"}),
        ("name\ndate", {0: "name", 1: "date"}),
        ("names\ndates", {0: "names", 1: "dates"}),
        ("car\n\nbus\nvan", {1: "bus"}),
        ("car\n\nbus\nvan", {3: "van"}),
        ("30 zone\n50 limit", {1: "50 limit"}),
        ("30 zone\n50 limit", {50: "limit"}),
    ],
)
def test_the_used_classes_settle_an_ambiguity(text, names, tmp_path):
    (path := tmp_path / "classes.txt").write_text(text, "utf-8")
    found = {entry.number: entry.name for entry in read_class_names(path, names, counts_from_0=True)}
    assert names.items() <= found.items()


@pytest.mark.parametrize("text", ["1 person\n2 car\n3 truck", "car\n\nbus\nvan"])
def test_a_class_that_two_readings_name_differently_is_rejected(text, tmp_path):
    (path := tmp_path / "classes.txt").write_text(text, "utf-8")
    with pytest.raises(ValueError, match="class 2 is"):
        read_class_names(path, [2], counts_from_0=True)


def test_a_number_with_two_names_is_rejected(read):
    with pytest.raises(ValueError, match=r"line 3.*'car'"):
        read("0: person\n1: car\n1: bus")
