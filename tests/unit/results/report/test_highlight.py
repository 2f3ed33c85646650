"""The pair on the report's first screen."""

import base64

import cv2
import numpy as np
import pytest

from semraft.ops.class_lists import COMMON_LIST, class_records
from semraft.results.analysis.runs import load_run
from semraft.results.report.highlight import choose_highlight
from semraft.results.report.pair_pictures import change_colors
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
    highlight = choose_highlight([load_run(run) for run in sorted((study / "runs").iterdir())], {})
    assert highlight.id == IDS[1]
    captions = [picture.caption for picture in highlight.pictures]
    assert captions[::2] == ["Frame 1", "Ground-truth flow", "Ground-truth classes"]
    assert captions[1::2] == ["Flow of base", "Flow of heads", "Classes predicted by heads"]
    assert np.array_equal(decode(highlight.pictures[0]), bright["image1"])


def with_cars(folder, errors_px, sizes=(6, 12)):
    """Return runs whose two pairs each show one car. `errors_px` has each variant's error on both pairs."""
    study = make_study(folder, dict.fromkeys(errors_px, (0,)))
    runs = []
    for variant, errors in errors_px.items():
        path = study / "runs" / f"{variant}-seed0"
        for pair_id, error_px, size in zip(IDS, errors, sizes, strict=True):
            pair = make_pair(pair_id, error_px)
            pair["labels1"][:] = 0
            pair["labels1"][20 : 20 + size, 30 : 30 + size] = 10
            np.savez(path / "pairs" / SPLIT / f"{pair_id.replace('/', '_')}.npz", **pair)
        runs.append(load_run(path))
        runs[-1].environment["classes"] = class_records(COMMON_LIST)
    return runs


@pytest.mark.parametrize(("errors_px", "sign"), [((0.0, 1.0), -1), ((0.0, 3.0), 1), ((9.0, 1.0), -1)])
def test_the_close_up_shows_the_largest_objects_whatever_the_result(tmp_path, errors_px, sign):
    runs = with_cars(tmp_path, {"base": (2.0, 2.0), "objects": errors_px})
    highlight = choose_highlight(runs, {"objects": "base"})
    assert highlight.id == IDS[1]
    rows, columns = highlight.close_up.window
    assert rows.start <= 20 < 32 <= rows.stop < 37
    assert 0 < columns.start <= 30 < 42 <= columns.stop < 53
    base, objects = highlight.close_up.columns
    assert np.array_equal(decode(base.below), make_pair(IDS[1])["image1"][rows, columns])
    on_car = 25 - rows.start, 35 - columns.start
    brightness = [int(decode(column.error)[on_car].sum()) for column in (base, objects)]
    assert np.sign(brightness[1] - brightness[0]) == sign
    expected = change_colors(np.float32([[sign / highlight.close_up.change_scale_px]]))[0, 0]
    assert decode(objects.below)[on_car] == pytest.approx(expected, abs=1)
    assert np.ptp(decode(objects.error)[0, 0]) == 0  # The surroundings are gray.


def test_there_is_no_close_up_without_objects_or_with_other_class_ids(tmp_path):
    assert choose_highlight(with_cars(tmp_path / "a", {"base": (1, 1)}, sizes=(0, 0)), {}).close_up is None
    (run,) = with_cars(tmp_path / "b", {"base": (1, 1)})
    assert choose_highlight([run], {}).close_up is not None
    run.environment["classes"] = [{"id": 10, "name": "shelf", "color": [1, 2, 3]}]
    assert choose_highlight([run], {}).close_up is None


def test_a_car_that_moves_is_shown_before_a_larger_one_that_keeps_its_distance(tmp_path):
    (run,) = with_cars(tmp_path, {"base": (1, 1)})
    for path, flow_px in zip(run.pair_files[SPLIT], (8, 0), strict=True):
        with np.load(path) as stored:
            pair = dict(stored)
        pair["flow_gt"][:] = flow_px
        np.savez(path, **pair)
    assert choose_highlight([run], {}).id == IDS[0]
