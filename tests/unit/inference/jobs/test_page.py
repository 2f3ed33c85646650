"""The page that a job writes, and the video that it plays."""

from pathlib import Path

import pytest

import semraft
from semraft.cli.main import run
from semraft.inference.writers.tables import PairFacts
from semraft.results.report.viewer import Pages
from tests.unit.inference.jobs.drives import drive_frames, write_folder
from tests.unit.inference.jobs.jobs import stop_at
from tests.unit.results.analysis.page import Page

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

PAGE = Path("out/frames_report.html")


@pytest.fixture(autouse=True)
def frames(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "jam").mkdir()
    return write_folder(tmp_path / "jam/frames", drive_frames()[:3])


def predict(**options):
    """Return the videos that the page plays."""
    semraft.predict_files(
        semraft.load(), "jam/frames", "out", formats=["npy", "report"], fast=True, **options
    )
    return [tag["src"] for name, tag in Page(PAGE.read_text("utf-8")).tags if name == "video"]


def test_the_page_of_a_finished_job_plays_a_later_overlay(monkeypatch):
    assert predict() == []
    solved = stop_at("", monkeypatch)
    assert predict(overlay="out/a.webm") == ["a.webm"]
    assert predict(overlay="a.avi") == []
    for _ in range(2):
        assert predict(overlay="b.mp4") == ["frames_report.mp4"]
        assert Path("out/frames_report.mp4").read_bytes() == Path("b.mp4").read_bytes()
        Path("out/frames_report.mp4").unlink()
    assert not solved


def test_a_later_overlay_replaces_no_file_of_the_user():
    predict()
    PAGE.write_bytes(edited := PAGE.read_bytes().replace(b"<h1>", b"<h1>My "))
    with pytest.warns(semraft.SemraftWarning, match="frames_report.html"):
        predict(overlay="out/a.mp4")
    assert PAGE.read_bytes() == edited
    Path("out/frames_report.mp4").write_bytes(b"mine")
    with pytest.raises(ValueError, match=r"frames_report\.mp4"):
        predict(overlay="b.mp4")
    assert Path("out/frames_report.mp4").read_bytes() == b"mine"


def test_the_page_names_the_drive_but_no_local_path(tmp_path):
    labels = tmp_path / "Lee, Ann" / "boxes.csv"
    labels.parent.mkdir()
    labels.write_text("frame,left,top,right,bottom\n0,10,40,50,70\n1,11,40,51,70\n", "utf-8")
    predict(objects=labels, overlay=tmp_path / "a.mp4")
    text = PAGE.read_text("utf-8")
    assert "Objects: boxes.csv" in text
    assert tmp_path.name not in text
    assert "<h1>jam/frames</h1>" in text
    assert ">jam/frames</a>" in Pages(tmp_path / "out").current()


@pytest.mark.parametrize("status", ["driving", "standing", "unknown"])
def test_the_command_gives_no_advice_on_speeds_if_the_camera_only_stands(status, monkeypatch, capsys):
    monkeypatch.setattr(PairFacts, "status", status)
    assert run(["predict", "jam/frames", "--out", "out", "--formats", "pairs", "--fast"]) == 0
    assert capsys.readouterr().err.count("--known-speed") == (status != "standing")
