"""The dashcams' planes become a `files` dataset, on which the example's study can decide."""

import json
from pathlib import Path

import cv2
import numpy as np
import pytest
from benchmarks.results.planes import KINDS, read_pairs
from benchmarks.tools.planes_dataset import write_dataset

import semraft
from semraft.studies.study import load_study

STUDY_FILE = Path(__file__).parents[3] / "examples" / "dashcam_study.py"
LEVELS = 40, 100, 160, 220


@pytest.fixture
def root(tmp_path) -> Path:
    """Write the pair 1 of a clip of gray frames. Its k-th region moves right by k + 1 pixels."""
    (tmp_path / "dashcams").mkdir()
    video = cv2.VideoWriter(
        str(tmp_path / "dashcams/gray.avi"), cv2.VideoWriter.fourcc(*"MJPG"), 10, (64, 48)
    )
    for level in LEVELS:
        video.write(np.full((48, 64, 3), level, np.uint8))
    video.release()
    regions = [
        {
            "kind": kind,
            "polygon": [[2, 10 * number], [21, 10 * number], [21, 10 * number + 4], [2, 10 * number + 4]],
            "homography": [[1, 0, number + 1], [0, 1, 0], [0, 0, 1]],
        }
        for number, kind in enumerate(KINDS)
    ]
    pairs = [{"clip": "dashcams/gray.avi", "frame": 1, "regions": regions}]
    (tmp_path / "dashcams/planes.json").write_text(json.dumps(pairs), "utf-8")
    write_dataset(read_pairs(tmp_path), tmp_path / "planes")
    return tmp_path / "planes"


def test_a_pair_has_its_frames_and_flow_only_in_its_regions(root):
    (sample,) = semraft.open_dataset("files", root, split="val")
    assert [sample.image1.mean(), sample.image2.mean()] == pytest.approx(LEVELS[1:3], abs=3)
    assert sample.valid.sum() == len(KINDS) * 5 * 20
    np.testing.assert_array_equal(sample.flow[12, 5], [2, 0])


def test_each_kind_of_region_is_scored_and_the_road_decides_the_study(root):
    metrics = semraft.evaluate("zero", semraft.open_dataset("files", root, split="val")).metrics
    assert [metrics[f"epe_{kind}"] for kind in KINDS] == pytest.approx([1, 2, 3, 4])
    assert metrics[load_study(STUDY_FILE).metric] == pytest.approx(1)
