"""The pairs of a folder of images."""

from semraft.data.files.pictures import write_image
from semraft.data.frames.image_files import folder_pairs
from tests.unit.data.streets import frame


def test_the_order_of_two_images_without_numbers_is_reported(tmp_path):
    write_image(tmp_path / "before.png", frame(0, 0))
    write_image(tmp_path / "after.png", frame(0, 1))
    (notice,) = folder_pairs(tmp_path, None).notices
    assert "from after.png to before.png" in notice
