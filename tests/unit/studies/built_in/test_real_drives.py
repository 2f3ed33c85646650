"""The script that computes the table of the study `real-drives`."""

import json
from pathlib import Path

import numpy as np
from benchmarks.results.real_drives import count_outliers, table, table_of_regions

RESULTS = Path(__file__).parents[4] / "benchmarks" / "results"


def test_outliers_are_counted_on_objects_and_on_the_rest(tmp_path):
    flow, valid, labels = np.zeros((4, 6, 2), "f2"), np.ones((4, 6), bool), np.zeros((4, 6), "u1")
    flow[0], valid[:, 5], labels[:, :2] = 4, False, 10
    (tmp_path / "pairs/kitti").mkdir(parents=True)
    np.savez(tmp_path / "pairs/kitti/a.npz", flow=flow, flow_gt=0 * flow, valid=valid, labels1=labels)
    assert count_outliers(tmp_path) == {"kitti/a": [[5, 20], [2, 8], [3, 12], [0, 0]]}
    fast = np.full_like(flow, 20)
    np.savez(tmp_path / "pairs/kitti/a.npz", flow=fast + flow, flow_gt=fast, valid=valid, labels1=labels)
    assert count_outliers(tmp_path)["kitti/a"][-1] == [2, 8]


def test_the_page_has_the_numbers_of_the_results_file():
    page = (RESULTS / "side-studies.md").read_text(encoding="utf-8")
    others = json.loads((RESULTS / "stored/real_drives.json").read_text("utf-8"))
    refined = json.loads((RESULTS / "stored/real_drives_refined.json").read_text("utf-8"))
    assert table(others | refined) in page
    near_cars = table_of_regions(refined).split("|")[-2]
    assert near_cars.replace(" (", " points (").strip() in page
