"""A deciding metric is checked against the validation data."""

from semraft.evaluation.availability import unavailable_on
from semraft.results.analysis.metric_names import weighted_metrics
from tests.unit.data.yard import open_yard


def test_only_regions_without_ground_truth_are_reported(tmp_path):
    validation = {"val": (open_yard(tmp_path), (0, 1))}
    for metric in ("epe", "fl_forklift", "epe_objects", "epe_image_mean_boundary", "miou_pct"):
        assert not unavailable_on(metric, validation)
    for metric in ("epe_car", "epe_moving", "fl_speed_40", "epe_condition_night"):
        assert metric in unavailable_on(metric, validation)["val"]
    assert "'forklift'" in unavailable_on("epe_forklifts", validation)["val"]


def test_a_weighted_class_is_not_taken_for_the_region_of_that_name():
    available = ["epe_static", "epe_native_static", "epe_Fork lift"]
    assert weighted_metrics("static+forklift+car", available) == available[1:]
