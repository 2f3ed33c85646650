"""A deciding metric is checked against the validation data."""

from semraft.evaluation.availability import unavailable_on
from tests.unit.data.yard import open_yard


def test_only_regions_without_ground_truth_are_reported(tmp_path):
    validation = {"val": (open_yard(tmp_path), (0, 1))}
    for metric in ("epe", "fl_forklift", "epe_objects", "epe_image_mean_boundary", "miou_pct"):
        assert not unavailable_on(metric, validation)
    for metric in ("epe_car", "epe_moving", "fl_speed_40", "epe_condition_night"):
        assert metric in unavailable_on(metric, validation)["val"]
    assert "'forklift'" in unavailable_on("epe_forklifts", validation)["val"]
