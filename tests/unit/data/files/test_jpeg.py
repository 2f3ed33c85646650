"""The header of a JPEG file."""

from pathlib import Path

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.files.pictures import grid_of
from semraft.sample import DamagedFile
from tests.unit.data.yard import ids_at

INTACT = cv2.imencode(".jpg", 50 * ids_at(0))[1].tobytes()


@pytest.mark.parametrize(
    ("marker", "body"),
    [
        (0xE0, b"JFIF\0"),
        (0xEE, b"Adobe"),
        (0xE2, b"ICC_PROFILE\0"),
        (0xED, b"Photoshop 3.0\x008BIM\x04\x04"),
        (0xE1, b"Exif\0\0MM"),
    ],
)
def test_short_metadata_is_skipped(tmp_path, marker, body):
    (tmp_path / "a.jpg").write_bytes(INTACT[:2] + bytes([0xFF, marker, 0, len(body) + 2]) + body + INTACT[2:])
    expected = cv2.imdecode(np.frombuffer(INTACT, np.uint8), cv2.IMREAD_COLOR)
    np.testing.assert_array_equal(semraft.read_image(tmp_path / "a.jpg"), expected)


def test_a_header_that_ends_early_is_rejected():
    for end in range(2, INTACT.index(b"\xff\xda")):
        with pytest.raises(DamagedFile):
            grid_of(Path("a.jpg"), INTACT[:end])
