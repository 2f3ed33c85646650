"""The ground truth that benchmarks/tools/rebuild_kitti2012.py computes from disparity."""

import cv2
import numpy as np
import pytest
from benchmarks.tools.rebuild_kitti2012 import main

import semraft

HEIGHT, WIDTH = 120, 200
INTRINSICS = np.array([[180.0, 0, 95], [0, 180, 55], [0, 0, 1]])
BASELINE_M = 0.54


def write_slanted_wall(folder):
    """Write a pair with sparse disparity. Return its flow, from the wall's homography, and the valid mask."""
    rng = np.random.default_rng(0)
    plane = np.array([0.05, 0.08, 0.12]) @ np.linalg.inv(INTRINSICS)
    rotation = cv2.Rodrigues(np.array([0.005, -0.02, 0.01]))[0]
    homography = INTRINSICS @ (rotation @ np.linalg.inv(INTRINSICS) + np.outer([0.1, 0.02, -0.6], plane))
    pixels = np.dstack(np.indices((HEIGHT, WIDTH), float)[::-1])
    valid = rng.random((HEIGHT, WIDTH)) < 0.5
    disparity_px = INTRINSICS[0, 0] * BASELINE_M * (pixels @ plane[:2] + plane[2])
    image1 = cv2.resize(rng.integers(0, 256, (24, 40), np.uint8), (WIDTH, HEIGHT))
    image2 = cv2.warpPerspective(image1, homography, (WIDTH, HEIGHT))
    for name in ("image_0", "disp_noc", "calib"):
        (folder / name).mkdir()
    cv2.imwrite(str(folder / "image_0/000007_10.png"), image1)
    cv2.imwrite(str(folder / "image_0/000007_11.png"), image2)
    cv2.imwrite(str(folder / "disp_noc/000007_10.png"), np.uint16(256 * disparity_px * valid))
    with (folder / "calib/000007.txt").open("w", encoding="utf-8") as file:
        for camera in (0, 1):
            projection = INTRINSICS @ np.column_stack([np.eye(3), [-camera * BASELINE_M, 0, 0]])
            print(f"P{camera}:", *projection.ravel(), file=file)
    return cv2.perspectiveTransform(pixels, homography) - pixels, valid


def test_the_rebuilt_dataset_has_the_true_flow(tmp_path):
    flow, valid = write_slanted_wall(tmp_path)
    main([str(tmp_path), str(tmp_path / "out/training"), "--pairs", "7"])
    with pytest.warns(semraft.SemraftWarning, match="gray"):
        (sample,) = semraft.open_dataset("kitti-2012", tmp_path / "out", "val")
    assert np.array_equal(sample.valid, valid)
    assert np.abs(sample.flow - flow)[valid].max() < 0.1
    assert sample.valid_noc[:, WIDTH // 2].any()
    assert not sample.valid_noc[:, 0].any()


@pytest.mark.parametrize(("out", "pair", "named"), [(".", "7", "exists"), ("out", "8", "000008_10.png")])
def test_a_wrong_request_writes_nothing(out, pair, named, tmp_path, capsys):
    write_slanted_wall(tmp_path)
    before = set(tmp_path.rglob("*"))
    with pytest.raises(SystemExit, match="2"):
        main([str(tmp_path), str(tmp_path / out), "--pairs", pair])
    assert named in capsys.readouterr().err
    assert set(tmp_path.rglob("*")) == before
