"""The geometry under low contrast, compression and a sequence that is wrong."""

from dataclasses import replace

import cv2
import numpy as np
import pytest
from benchmarks.tools.footage import Dashcam, Footage, drive

import semraft
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.choice.selection import _rate_raised_ground
from semraft.inference.estimator.scene.correspondence.matching import length
from semraft.sample.geometry.types import SceneOptions
from tests.unit.inference.corridor import corridor
from tests.unit.inference.estimator.scene.street import PIXELS, ROAD, propose_for, street

pytestmark = pytest.mark.extended


def road_error_px(images, given, road):
    scene = street()
    found = propose_for(*images, given, None, Hints(road=road), SceneOptions())
    return np.median(length(found.candidates.road - scene.targets)[60:])


def test_a_faint_pair_keeps_its_geometry():
    scene = street()
    found = semraft.estimate_scene(*(140 + image // 12 for image in scene[:2]), None)
    assert found.has_road
    assert (scene.errors(found.flow) > 3).mean() < 0.02


@pytest.mark.parametrize(("yaw", "speed"), [(0.02, 1.0), (0.0, 0.8)])
def test_a_textured_road_corrects_the_sequence(yaw, speed):
    camera = replace(ROAD.camera, rotation=cv2.Rodrigues(np.array([0, yaw, 0]))[0])
    wrong = replace(ROAD, camera=camera, plane=speed * ROAD.plane)
    assert road_error_px(street()[:2], street().flow, wrong) < 0.5


def test_the_road_of_a_pair_ends_at_the_horizon_of_its_sequence():
    known = replace(ROAD, plane=ROAD.plane - [0, 0, 0.05 * ROAD.plane[1]])
    assert road_error_px(street()[:2], street().flow, known) < 0.5
    found = propose_for(*street()[:2], street().flow, None, Hints(road=known), SceneOptions())
    horizon = known.camera.intrinsics[1] @ [0, -known.plane[2] / known.plane[1], 1]
    assert found.pair.pixels[1][found.geometry.road > 0].min() > horizon - 1


@pytest.mark.parametrize(("compression", "road", "support"), [(0.0, None, 0), (1.0, None, 1), (1.0, ROAD, 0)])
def test_raised_ground_needs_no_matches_in_a_compressed_single_pair(compression, road, support):
    hints = Hints(road=road, levels=Levels(compression=compression))
    found = propose_for(*street()[:2], street().flow, None, hints, SceneOptions())
    unmatched = found._replace(matched=np.zeros_like(found.matched))
    assert _rate_raised_ground(unmatched, 0.8 * found.geometry.road).max() == support


def test_the_sequence_wins_on_a_blank_road():
    is_blank = (PIXELS[1] > 85)[..., None]
    images = [np.where(is_blank, np.uint8(80), image) for image in street()[:2]]
    assert road_error_px(images, np.where(is_blank, 0.75 * street().flow, street().flow), ROAD) < 0.5


def test_faint_texture_is_matched_unless_it_is_compressed():
    is_faint = (PIXELS[1] > 100)[..., None]
    images = [np.where(is_faint, 80 + image // 14, image) for image in street()[:2]]
    plain, compressed = (
        propose_for(*images, street().flow, None, Hints(levels=Levels(compression=degree)), SceneOptions())
        for degree in (0.0, 1.0)
    )
    assert plain.matched[55:65].mean() > 0.5 > 0.1 > compressed.matched[55:65].mean()


def test_a_match_does_not_end_on_unseen_pixels():
    unseen = PIXELS[0] > 330
    found = propose_for(*street()[:2], street().flow, None, Hints(unseen=unseen), SceneOptions())
    assert found.matched[street().targets[0] > 334].mean() < 0.01


@pytest.mark.parametrize("condition", ["lens120", "shutter3"])
def test_a_simulated_camera_moves_the_ground_truth_with_the_frames(condition):
    def mismatch(clip):
        first, second = (
            cv2.remap(frame, np.float32(points[None, ::7]), None, cv2.INTER_LINEAR)
            for frame, points in zip(clip.frames, (clip.starts, clip.ends), strict=True)
        )
        return np.median(cv2.absdiff(first, second))

    assert mismatch(corridor(condition)) <= mismatch(corridor()) + 1


def test_synthetic_footage_can_be_a_compressed_video():
    plain, coded = (
        next(drive(0, 0, (64, 96), footage=Footage(dashcam=Dashcam(crf=crf)))).sample for crf in (None, 30)
    )
    np.testing.assert_array_equal(coded.flow, plain.flow)
    assert 1 < cv2.absdiff(coded.image2, plain.image2).mean() < 15
