"""Photographic effects leave a scene's ground truth unchanged, and the images still follow its flow."""

import random

import cv2
import numpy as np
import pytest

from semraft.data.synthetic.shapes.palettes import draw_light
from semraft.data.synthetic.world import driving_scene, geometry, photograph
from semraft.data.synthetic.world.bodies import ROAD, SIDEWALK, TERRAIN
from semraft.ops.warp import match_positions

SIZE = (128, 256)


@pytest.mark.extended
def test_photographs_have_the_truth_of_their_street() -> None:
    plain = driving_scene.scene(0, 3, SIZE)
    taken, again = (driving_scene.scene(0, 3, SIZE, photographs=True) for _ in range(2))
    for name in ("flow", "valid", "labels1", "occluded2"):
        np.testing.assert_array_equal(getattr(taken, name), getattr(plain, name))
    np.testing.assert_array_equal(taken.image2, again.image2)
    assert (taken.image1 != plain.image1).mean() > 0.5


def test_shadows_lie_on_the_ground() -> None:
    """If shadows moved with the camera, warping the second frame would not reproduce the first."""
    errors, depths = [], []
    for index in range(8):
        stage = driving_scene.stage(0, index, "train")
        cameras = driving_scene.cameras(stage.ego, SIZE)
        views = [geometry.view(stage.patches, frame, camera) for frame, camera in enumerate(cameras, 1)]
        looks = photograph.draw(random.Random(index), stage.patches)._replace(
            light=draw_light(random.Random(0)), shadow_left=0.4, shadow_edge=0.0, mirrored=(0.0, 0.0)
        )
        first, second = (
            photograph.take(looks, frame, np.full((*SIZE, 3), 150, np.float32), view, stage.patches, "train")
            for frame, view in enumerate(views)
        )
        sample = driving_scene.scene(0, index, SIZE)
        x, y = (axis.astype(np.float32) for axis in match_positions(sample.flow))
        warped = cv2.remap(second.astype(np.float32), x, y, cv2.INTER_LINEAR)
        ground = np.isin(sample.labels1, (ROAD, SIDEWALK, TERRAIN)) & ~sample.occluded1
        ground &= views[0].inverse_depth > 1 / 15
        errors.append(np.abs(warped - first)[ground].mean())
        depths.append(first[ground].std())
    assert np.mean(depths) > 15
    assert np.mean(errors) < 0.1 * np.mean(depths)


def test_a_wet_road_mirrors_the_sky_above_it() -> None:
    stage = driving_scene.stage(0, 1, "train")
    level = geometry.RenderCamera(
        size=SIZE, focal_px=150.0, position=np.array([0, -1.5, 0]), rotation=np.eye(3)
    )
    view = geometry.view(stage.patches, 1, level)
    looks = photograph.draw(random.Random(0), stage.patches)._replace(
        light=draw_light(random.Random(0)), shadow_left=1.0, mirrored=(1.0, 0.0)
    )
    light = np.zeros((*SIZE, 3), np.float32)
    light[:64, :128] = 200
    taken = photograph.take(looks, 0, light, view, stage.patches, "train")
    on_road = cv2.erode((stage.patches["label"][view.patch] == ROAD).astype(np.uint8), np.ones((9, 9))) > 0
    assert on_road[:, :120].any()
    assert taken[:, :120][on_road[:, :120]].min() > 150
    assert taken[:, 136:][on_road[:, 136:]].max() < 10


def test_contrast_is_that_of_the_surfaces() -> None:
    stage = driving_scene.stage(0, 2, "train")
    looks = photograph.draw(random.Random(0), stage.patches)
    assert 0.3 < np.median(looks.contrast) < 0.6
    view = geometry.view(stage.patches, 1, driving_scene.cameras(stage.ego, SIZE)[0])
    rough, smooth = (
        driving_scene.shade(
            view,
            stage.patches,
            driving_scene.texture_bank("train"),
            stage.tints.astype(np.float32),
            np.zeros(3, np.float32),
            0.0,
            np.full(len(stage.patches), contrast, np.float32),
        )
        for contrast in (1, 0)
    )
    road = np.flatnonzero(stage.patches["label"] == ROAD)[0]
    on_road = view.patch == road
    assert smooth[on_road].std(0).max() < 1e-3 * smooth[on_road].mean()
    assert rough[on_road].mean() == pytest.approx(smooth[on_road].mean(), rel=0.1)


def test_motion_grows_with_the_interval() -> None:
    still, short, twice = (
        driving_scene.scene(0, 4, SIZE, interval_s=interval_s) for interval_s in (0.0, 0.02, 0.04)
    )
    assert np.abs(still.flow).max() < 1e-3
    valid = short.valid & twice.valid & (np.hypot(*np.moveaxis(short.flow, 2, 0)) > 0.2)
    assert valid.mean() > 0.2
    growth = np.linalg.norm(twice.flow, axis=2)[valid] / np.linalg.norm(short.flow, axis=2)[valid]
    assert np.percentile(growth, 5) > 1.9
    assert np.percentile(growth, 95) < 2.2
