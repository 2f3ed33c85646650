"""The pair on the report's first screen."""

import base64

import cv2
import numpy as np

from semraft.results.analysis.runs import load_run
from semraft.results.report.highlight import choose_highlight
from tests.unit.results.analysis.fake_runs import IDS, SPLIT, make_pair, make_study


def decode(picture):
    encoded = np.frombuffer(base64.b64decode(picture.uri.partition(",")[2]), np.uint8)
    return cv2.imdecode(encoded, cv2.IMREAD_COLOR)[..., ::-1]


def test_the_most_legible_pair_is_shown_without_loss_and_with_its_predicted_classes(tmp_path):
    study = make_study(tmp_path, {"base": (0,), "heads": (0.1,)})
    dark, bright = make_pair(IDS[0]), make_pair(IDS[1])
    dark["image1"] //= 8
    for run in (study / "runs").iterdir():
        found = {"found_labels1": bright["labels1"]} if "heads" in run.name else {}
        np.savez(run / "pairs" / SPLIT / "scene_000003.npz", **dark, **found)
        np.savez(run / "pairs" / SPLIT / "scene_000011.npz", **bright, **found)
    highlight = choose_highlight([load_run(run) for run in sorted((study / "runs").iterdir())])
    assert highlight.id == IDS[1]
    captions = [picture.caption for picture in highlight.pictures]
    assert captions[::2] == ["Frame 1", "Ground-truth flow", "Ground-truth classes"]
    assert captions[1::2] == ["Flow of base", "Flow of heads", "Classes predicted by heads"]
    assert np.array_equal(decode(highlight.pictures[0]), bright["image1"])
