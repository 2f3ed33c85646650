"""The header of a JPEG file."""

from pathlib import Path

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.files.pictures import decode_image, whole
from semraft.sample import DamagedFile
from tests.unit.data.yard import ids_at

INTACT = cv2.imencode(".jpg", 50 * ids_at(0))[1].tobytes()


def test_a_truncated_photograph_is_rejected_although_its_thumbnail_is_whole(tmp_path):
    thumbnail = b"Exif\0\0II*\0\x08\0\0\0" + bytes(6) + INTACT
    intact = INTACT[:2] + b"\xff\xe1" + (len(thumbnail) + 2).to_bytes(2) + thumbnail + INTACT[2:]
    path = tmp_path / "a.jpg"
    path.write_bytes(intact + b"a short video")
    expected = cv2.imdecode(np.frombuffer(INTACT, np.uint8), cv2.IMREAD_COLOR)
    np.testing.assert_array_equal(semraft.read_image(path), expected)
    path.write_bytes(intact[:-4])
    with pytest.raises(DamagedFile, match="truncated"):
        semraft.read_image(path)


def test_a_header_that_ends_early_is_rejected():
    for end in range(2, INTACT.index(b"\xff\xda")):
        with pytest.raises(DamagedFile):
            decode_image(Path("a.jpg"), INTACT[:end], whole)
