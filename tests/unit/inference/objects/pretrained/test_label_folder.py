"""`semraft label` into a folder that holds labels already."""

from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft.cli.main import run
from tests.contract.home import label_without_a_download
from tests.contract.workspace import snapshot


def write_video(name, frames):
    video = cv2.VideoWriter(name, cv2.VideoWriter.fourcc(*"MJPG"), 10, (96, 64))
    for _ in range(frames):
        video.write(np.full((64, 96, 3), 200, np.uint8))
    video.release()


def label(words):
    return run(["label", *words.split(), "--out", "out", "--device", "cpu"])


@pytest.fixture(autouse=True)
def labeled(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    label_without_a_download(monkeypatch)
    write_video("a.avi", 4)
    assert label("a.avi") == 0


def test_one_input_never_has_labels_of_different_settings():
    before = snapshot()
    assert label("a.avi --every 2 --min-score 0.9") == 2
    assert snapshot() == before
    assert [label("a.avi --min-score 0.9"), label("a.avi --min-score 0.9 --overwrite")] == [2, 0]
    assert label("a.avi --every 2 --min-score 0.9") == 0
    write_video("a.avi", 3)
    assert label("a.avi --min-score 0.9") == 2


def test_another_input_may_share_the_folder(capsys):
    write_video("b.avi", 2)
    assert label("b.avi --min-score 0.9") == 0
    assert "a_000000.png" in capsys.readouterr().err
    assert len(list(Path("out/instances").iterdir())) == 6


def test_a_file_of_the_user_is_noticed_before_any_frame_is_labeled():
    write_video("b.avi", 2)
    Path("out/classes/b_000001.png").write_bytes(b"mine")
    before = snapshot()
    assert label("b.avi") == 2
    assert snapshot() == before
