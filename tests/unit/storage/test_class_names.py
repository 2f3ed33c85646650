"""A list of classes gives each class its number, or a warning reports how it was read."""

import pytest

from semraft import SemraftWarning
from semraft.describe.name_lists import read_name_list
from semraft.storage.class_names import read_class_names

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
    ],
)
def test_numbers_settle_an_ambiguity(text, names, read):
    assert read(text) == names


@pytest.mark.parametrize(
    ("text", "cause", "names"),
    [
        ("label\ncar\nbus", "header", {0: "car", 1: "bus"}),
        ("Class names:\ncar", "header", {0: "car"}),
        ("label", "title", {0: "label"}),
        ('car\n"big\nbus"', "line 2.*quotation", {0: "car", 1: '"big', 2: 'bus"'}),
        ("my classes\ncar", "title", {0: "my classes", 1: "car"}),
        ("Streets\ncar", "title", {0: "Streets", 1: "car"}),
        ("2\ncar\nbus", "title", {0: "2", 1: "car", 2: "bus"}),
        ("Streets\n\nCar", "line 2 is blank", {0: "Streets", 1: "Car"}),
        ("car,ok\nbus,ok", "second column", {0: "car,ok", 1: "bus,ok"}),
        ("1 car\n2 bus", "start at 0", {1: "car", 2: "bus"}),
        ("1: car\n2: bus", "start at 0", {1: "car", 2: "bus"}),
        ("0: car\n5: bus\nvan", "line 3 has no number", {0: "car", 5: "bus", 6: "van"}),
        ("Streets\n0: car", "skipped as a title", {0: "car"}),
        ("Streets\n1: car", "may be a title", {0: "Streets", 1: "car"}),
        ("20 km/h\n30 km/h", "parts of the names", {0: "20 km/h", 1: "30 km/h"}),
        ("0-car\n5-bus", "parts of the names", {0: "0-car", 1: "5-bus"}),
        ("car = 0\nbus = 5", "parts of the names", {0: "car = 0", 1: "bus = 5"}),
        ("Streets\ncar:0,0,142::", "title", {0: "car"}),
    ],
)
def test_an_ambiguous_list_is_reported_with_the_name_of_class_0(text, cause, names, read):
    reading = f"is {names[0]!r}" if 0 in names else "has no name"
    with pytest.warns(SemraftWarning, match=rf"class_names\.txt.*{cause}.*Class 0 {reading}.*`0: person`"):
        assert read(text) == names


def test_a_number_with_two_names_is_rejected(read):
    with pytest.raises(ValueError, match=r"line 3.*'car'"):
        read("0: person\n1: car\n1: bus")
