"""A job that has stored its flow draws another overlay without predicting again."""

from pathlib import Path
from unittest import mock

import numpy as np
import pytest

import semraft
from semraft.config import ModelConfig
from semraft.inference.jobs import redraw
from semraft.models.weights import build_model
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.estimator.scene.street import CROSSING, street
from tests.unit.inference.jobs.jobs import Shift, predict_plain, stop_at

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.fixture(autouse=True)
def clip(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("semraft.inference.writers.overlay.PART_FRAMES", 2)
    write_clip(tmp_path / "a.mp4", [frame(number) for number in range(7)])


def predict(out, **options):
    """Return the number of pairs that were predicted."""
    network = Shift(2.0)
    predict_plain(network, "a.mp4", out, **options)
    return len(network.calls)


def results(folder):
    return {path.name: path.read_bytes() for path in Path(folder).glob("[!.]*")}


@pytest.mark.parametrize(
    ("formats", "first", "second"),
    [
        (None, {"overlay": "out/b.mp4"}, {"overlay": "b.mp4", "overlay_scale": 4}),
        (["npy"], {"overlay": "other.mp4"}, {"overlay": "b.webm"}),
        (["kitti", "color"], {}, {"overlay": "b.mp4", "overlay_scale": 4}),
    ],
)
def test_another_overlay_gives_the_files_of_a_new_job(formats, first, second):
    def inside(folder):
        return second | {"overlay": Path(folder, second["overlay"])}

    Path("out").mkdir()
    assert predict("out", formats=formats, **first) == predict("new", formats=formats, **inside("new")) == 6
    assert predict("out", formats=formats, **inside("out")) == 0
    assert results("out") == results("new")
    with mock.patch.object(redraw, "read_flow", side_effect=AssertionError):
        assert predict("out", formats=formats, **inside("out")) == 0


def test_an_interrupted_job_continues_with_another_scale(monkeypatch):
    predict("new", overlay="new/b.mp4", overlay_scale=4)
    stop_at("a_000003", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        predict("out", overlay="out/b.mp4", workers=1)
    assert predict("out", overlay="out/b.mp4", overlay_scale=4) == 3
    assert results("out") == results("new")


def test_an_interrupted_drawing_leaves_no_images_with_another_scale():
    predict("out")
    before = results("out")
    flows = [(np.ones((*frame(0).shape[:2], 2), np.float32), None), KeyboardInterrupt]
    with mock.patch.object(redraw, "read_flow", side_effect=flows), pytest.raises(KeyboardInterrupt):
        predict("out", overlay_scale=4)
    assert results("out") != before
    assert predict("out") == 0
    assert results("out") == before


def test_an_edited_color_image_stays():
    predict("out")
    Path("out/a_000002_flow.png").write_bytes(b"mine")
    before = results("out")
    with pytest.raises(ValueError, match=r"a_000002_flow\.png"):
        predict("out", overlay_scale=4)
    assert results("out") == before


def test_a_job_without_a_stored_flow_predicts_again():
    predict("out", formats=["color"], overlay="b.mp4")
    assert predict("out", formats=["color"], overlay="b.mp4", overlay_scale=4) == 6


@pytest.mark.extended
@pytest.mark.parametrize("heads", [(), ("segmentation", "warp-occlusion")])
def test_the_outlines_the_captions_and_the_panels_are_drawn_again(heads, monkeypatch):
    scene = street(car_m=CROSSING)
    write_clip(Path("b.mp4"), [scene.image1, scene.image2, scene.image2], options={"crf": "0"})
    model = build_model(ModelConfig(arch="tiny", heads=heads), 1) if heads else semraft.load()
    options = {"formats": ["flo"], "fast": not heads, "field_of_view": 70, "camera_height": 1.5}
    semraft.predict_files(model, "b.mp4", "out", overlay="first.mp4", **options)
    solved = stop_at("", monkeypatch)
    semraft.predict_files(model, "b.mp4", "out", overlay="second.mp4", **options)
    assert not solved
    assert Path("second.mp4").read_bytes() == Path("first.mp4").read_bytes()
    (marks,) = Path("out").rglob("marks.jsonl")
    assert heads or (b"km/h" in marks.read_bytes() and marks.read_bytes().startswith(b"[[["))
