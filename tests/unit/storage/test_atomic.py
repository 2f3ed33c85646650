"""Files are written atomically, and write errors name the file and its disk."""

import io
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from semraft.data.describe import description as described
from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_image
from semraft.data.labels.class_table import write_classes
from semraft.data.labels.taxonomy import VIPER_CLASSES
from semraft.evaluation.export.submission import write_archive
from semraft.inference.writers.overlay import Overlay
from semraft.storage import atomic
from semraft.storage.atomic import append_line, atomic_write, write_bytes, write_text
from semraft.system import IS_WINDOWS
from tests.systems import limit_files

FLOW = np.arange(40 * 60 * 2, dtype=np.float32).reshape(40, 60, 2)
NOISE = np.random.default_rng(0).integers(0, 255, (9, 40, 60, 3), np.uint8)


def write_pairs(path: Path) -> None:
    rows = [{"image1": f"{number:06d}.png", "image2": f"{number + 1:06d}.png"} for number in range(300)]
    found = described.Description(
        folder=path.parent, files=0, rows=rows, classes=None, guesses=[], unused=[], crop=(64, 64)
    )
    described.write(found, path.parent)


def write_overlay(path: Path) -> None:
    with Overlay(path, frames_per_s=10.0, fastest_px=8.0) as overlay:
        for frame in NOISE:
            overlay.write(frame, FLOW)


WRITERS: dict[str, Callable[[Path], object]] = {
    "a.txt": lambda path: write_text(path, "x" * 9000),
    "a.flo": lambda path: write_flow(path, FLOW),
    "a.pfm": lambda path: write_flow(path, FLOW),
    "a.npz": lambda path: write_flow(path, np.random.default_rng(0).normal(size=(40, 60, 2)).astype("f4")),
    "a.png": lambda path: write_image(path, np.random.default_rng(0).integers(0, 255, (40, 60, 3), np.uint8)),
    "a.zip": lambda path: write_archive(path, Path(__file__).parent, [Path(__file__).name]),
    "a.avi": write_overlay,
    "a.mp4": write_overlay,
    "pairs.csv": write_pairs,
    "classes.csv": lambda path: write_classes(path, VIPER_CLASSES * 9, by_color=False),
}


@pytest.mark.extended
@pytest.mark.parametrize("name", WRITERS)
def test_nothing_stays_of_a_file_that_the_disk_has_no_room_for(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text("old")
    with (
        limit_files(4000),
        pytest.raises(OSError, match=rf"{name} can't be written: .* \(the disk at .* has .* MB free\)"),
    ):
        WRITERS[name](tmp_path / name)
    assert [path.name for path in tmp_path.iterdir()] == [name]
    assert (tmp_path / name).read_text("utf-8") == "old"


def test_an_error_names_only_the_file_that_has_failed(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="inner") as raised, atomic_write(tmp_path / "outer"):
        write_text(tmp_path / "absent" / "inner", "")
    assert "outer" not in str(raised.value)


def test_a_line_is_appended_whole_or_not_at_all(tmp_path: Path) -> None:
    append_line(tmp_path / "a.jsonl", {"step": 1})
    with limit_files(4000), pytest.raises(OSError, match=r"a\.jsonl can't be written"):
        append_line(tmp_path / "a.jsonl", {"step": 2, "text": "x" * 9000})
    assert (tmp_path / "a.jsonl").read_text("utf-8") == '{"step": 1}\n'


def test_the_rest_of_a_line_follows_its_first_part(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """This happens when a full disk has space again."""

    class Halting(io.FileIO):
        def write(self, data: Any) -> int:
            return super().write(data[:5])

    monkeypatch.setattr(atomic, "open", lambda path, mode, buffering: Halting(path, "a"), raising=False)
    append_line(tmp_path / "a.jsonl", {"a": 12})
    assert (tmp_path / "a.jsonl").read_text("utf-8") == '{"a": 12}\n'


@pytest.mark.skipif(IS_WINDOWS, reason="needs POSIX symbolic links")
def test_a_link_in_the_place_of_the_partial_file_is_not_written_through(tmp_path: Path) -> None:
    (tmp_path / "precious").write_text("precious")
    (tmp_path / ".a.txt.partial").symlink_to(tmp_path / "precious")
    write_text(tmp_path / "a.txt", "new")
    assert (tmp_path / "precious").read_text("utf-8") == "precious"
    assert (tmp_path / "a.txt").read_text("utf-8") == "new"


def test_two_that_write_one_file_wait_for_each_other(tmp_path: Path) -> None:
    other = threading.Thread(target=write_bytes, args=(tmp_path / "a", b"other"))
    with atomic_write(tmp_path / "a") as file:
        file.write(b"own")
        other.start()
        other.join(0.2)
        assert other.is_alive()
    other.join()
    assert (tmp_path / "a").read_bytes() == b"other"
    assert len(list(tmp_path.iterdir())) == 1


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs POSIX named pipes")
def test_a_device_is_written_and_not_replaced(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    reader = threading.Thread(target=(tmp_path / "pipe").read_bytes)
    reader.start()
    write_text(tmp_path / "pipe", "text")
    reader.join()
    assert (tmp_path / "pipe").is_fifo()
