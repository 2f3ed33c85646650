"""The road's plane from a few marks on flat asphalt, against exact geometry."""

import cv2
import numpy as np
import pytest

from semraft.drive.scene.background.lane_marks import find_marked_road
from semraft.drive.scene.correspondence.matching import HALF, length, prepare_pair
from semraft.drive.scene.ego_motion.camera import to_parallax_model
from tests.unit.drive.scene.street import CAMERA_HEIGHT_M, HEIGHT, LENS, WIDTH, texture

AHEAD = np.array([0.0, 0.0, -1.0])


def marked_road(climb=0.0, step_m=0.9):
    """Return a pair with patches on flat asphalt, its camera, the road's parallax and the patches."""
    marks = np.zeros((HEIGHT, WIDTH), bool)
    for x, y in ((170, 92), (215, 102), (130, 116), (240, 126)):
        marks[y : y + 8, x : x + 16] = True
    image1 = np.where(marks[..., None], texture(0)[:HEIGHT, :WIDTH], 90).astype(np.uint8)
    plane = step_m / CAMERA_HEIGHT_M * np.array([0, 1, climb]) @ np.linalg.inv(LENS)
    homography = np.eye(3) + np.outer(LENS @ AHEAD, plane)
    image2 = cv2.warpPerspective(image1, homography, (WIDTH, HEIGHT), borderMode=cv2.BORDER_REPLICATE)
    pair = prepare_pair(image1, image2, None)
    camera = to_parallax_model(LENS, np.eye(3), AHEAD, pair.pixels)
    return pair, camera, np.float32(plane[1] * pair.pixels[1] + plane[2]), marks[HALF]


@pytest.mark.parametrize("matched_frac", [None, 0.5], ids=["no-road", "slow-road"])
def test_marks_give_the_road_that_the_matches_missed(matched_frac):
    pair, camera, road, marks = marked_road()
    found = find_marked_road(pair, camera, matched_frac and matched_frac * road, marks)
    assert length(camera.targets(found) - camera.targets(road))[road > 0].mean() < 0.3


def test_the_horizon_follows_a_road_that_climbs():
    pair, camera, road, marks = marked_road(climb=0.01)
    found = find_marked_road(pair, camera, None, marks)
    horizon_px = np.interp(0, found[:, 0], pair.pixels[1, :, 0])
    assert -3 < horizon_px - LENS[1, 2] < -0.5
    assert length(camera.targets(found) - camera.targets(road))[marks].mean() < 0.2


def test_a_road_that_fits_its_marks_is_kept():
    assert find_marked_road(*marked_road()) is None


def test_marks_at_rest_give_no_road():
    pair, camera, _, marks = marked_road(step_m=0.0)
    assert find_marked_road(pair, camera, None, marks) is None
