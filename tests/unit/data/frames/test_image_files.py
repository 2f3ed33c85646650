"""The pairs of a folder of images."""

from semraft.data.files.pictures import write_image
from semraft.data.frames.image_files import folder_pairs
from tests.unit.data.streets import frame


def test_the_order_of_two_images_without_numbers_is_reported(tmp_path):
    write_image(tmp_path / "before.png", frame(0, 0))
    write_image(tmp_path / "after.png", frame(0, 1))
    (notice,) = folder_pairs(tmp_path, None).notices
    assert "from after.png to before.png" in notice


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
