"""The pairs of a folder of images."""

import pytest

from semraft.data.files.pictures import write_image
from semraft.data.frames import Cut, frame_pairs, single_frames
from semraft.data.frames.image_files import folder_pairs
from tests.unit.data.streets import frame


@pytest.mark.parametrize(
    "names",
    ["before after", "prev next", "previous current", "current next", "PrevFrame CurrFrame", "img_a img_b"],
)
def test_words_order_two_images_without_numbers(names, tmp_path):
    files = tuple(tmp_path / f"{name}.png" for name in names.split())
    for number, file in enumerate(files):
        write_image(file, frame(0, number))
    pairs = frame_pairs([tmp_path])
    assert (pairs.files, pairs.notices) == ([files], [])


def test_two_images_whose_names_show_no_order_must_be_listed(tmp_path):
    for number, name in enumerate(("street", "bridge")):
        write_image(tmp_path / f"{name}.png", frame(0, number))
    with pytest.raises(ValueError, match=r"bridge\.png and .*street\.png .*order"):
        frame_pairs([tmp_path])
    assert single_frames([tmp_path]).count == 2


def test_a_measurement_that_reverses_the_frame_numbers_is_reported(tmp_path):
    for number, speed in enumerate((52, 51, 51, 50)):
        (tmp_path / f"img_{number:04}_speed{speed}.jpg").touch()
    (notice,) = folder_pairs(tmp_path, None).notices
    assert "from img_0003_speed50.jpg to img_0001_speed51.jpg" in notice


def test_running_numbers_hashes_and_fractions_are_not_reported_as_reversed(tmp_path):
    series = {
        "running": ["7_frame_1", "3_frame_2", "5_frame_3"],
        "hashes": [f"{9 - number}abcdef0-frame_{number}" for number in (1, 2, 3, 7, 8)],
        "fractions": [f"1305031102.{fraction}" for fraction in (1, 15, 2, 25, 3, 6, 65)],
    }
    for name, stems in series.items():
        (tmp_path / name).mkdir()
        for stem in stems:
            (tmp_path / name / f"{stem}.jpg").touch()
    found = folder_pairs(tmp_path, None)
    assert (found.count, found.notices) == (10, [])


def test_listed_frames_are_paired_as_their_folder_is(tmp_path):
    files = [tmp_path / f"left_{number}.png" for number in range(8, 12)]
    for number, file in enumerate([*files, tmp_path / "left_12.png"]):
        write_image(file, frame(0, number))
    assert [pair.name for pair in frame_pairs(sorted(files)).pairs] == ["left_8", "left_9", "left_10"]
    assert frame_pairs(sorted(files), Cut(1, 2)).files == [(files[1], files[2])]
    unnumbered = [file.rename(tmp_path / f"{name}.png") for file, name in zip(files, "abcd", strict=True)]
    with pytest.raises(ValueError, match=r"a\.png.*number"):
        frame_pairs(unnumbered)
