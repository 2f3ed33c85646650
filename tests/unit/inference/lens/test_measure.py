"""Tests of the lens, the height and the scale that a drive gives."""

from unittest.mock import Mock

import numpy as np
import pytest
from scipy import linalg
from scipy.spatial.transform import Rotation

from semraft import Camera, Instances
from semraft.inference.estimator.hints import Hints
from semraft.inference.lens.measuring.adjustment import LensFit, fit_lens
from semraft.inference.lens.measuring.corner_tracks import Observations
from semraft.inference.lens.measuring.height import measure_heights, with_measured_height
from semraft.inference.lens.measuring.lens import is_usable, with_measured_lens
from semraft.inference.lens.measuring.turns import find_turns
from semraft.sample.geometry.lens import centered_intrinsics

CAMERA = Camera(size=(360, 640), intrinsics=centered_intrinsics((360, 640)))


def observe(focal_px, k, turn_rad, step_m=1.0):
    """Film a cloud of points from 14 poses on an arc, with noise and with some corners that slide."""
    rng = np.random.default_rng(0)
    yaws = turn_rad * np.linspace(0, 1, 14) ** 1.5
    positions = np.cumsum(step_m * np.c_[np.sin(yaws), 0 * yaws, np.cos(yaws)], axis=0)
    bearings = rng.uniform(-250 / focal_px, turn_rad + 250 / focal_px, 260)
    directions = np.c_[np.sin(bearings), rng.uniform(-130, 60, 260) / focal_px, np.cos(bearings)]
    points = directions * rng.uniform(20, 70, (260, 1))
    rows = []
    for frame, (yaw, position) in enumerate(zip(yaws, positions, strict=True)):
        x, y, z = Rotation.from_rotvec((0, -yaw, 0)).apply(points - position).T
        divisor = np.maximum(z + np.sqrt(z * z - 4 * k * (x * x + y * y)), 1e-3)
        pixels = 2 * focal_px * np.c_[x, y] / divisor[:, None]
        pixels += rng.normal(0, 0.15, pixels.shape)
        pixels[::10, 1] += 3 * frame
        is_seen = (z > 1) & (np.abs(pixels) < (320, 180)).all(axis=1)
        rows.append(np.c_[np.arange(260), np.full(260, frame), pixels][is_seen])
    table = np.concatenate(rows)
    table = table[np.argsort(table[:, 0], kind="stable")]
    return Observations(table[:, 0].astype(int), table[:, 1].astype(int), table[:, 2:])


@pytest.mark.extended
@pytest.mark.parametrize(("focal_px", "k", "step_m"), [(330, -0.3, 1), (900, 0, 1), (500, -0.1, -1)])
def test_a_turn_gives_the_focal_length_and_the_distortion(focal_px, k, step_m):
    fit = fit_lens(observe(focal_px, k, 0.7, step_m), 640)
    assert np.exp(fit.lens[0]) == pytest.approx(focal_px, rel=0.03)
    assert fit.lens[1] == pytest.approx(k, abs=0.02)
    assert is_usable(fit, 640)
    camera = with_measured_lens(CAMERA, [fit])
    assert camera.is_pinhole == (k == 0)
    edge = 320 / focal_px
    assert camera.field_of_view_deg == pytest.approx(
        2 * np.degrees(np.arctan2(edge, 1 + k * edge**2)), rel=0.03
    )


@pytest.mark.extended
def test_a_straight_drive_and_too_few_corners_give_no_lens():
    assert not is_usable(fit_lens(observe(500, 0, 0.0), 640), 640)
    assert fit_lens(Observations(*(values[:40] for values in observe(500, 0, 0.7))), 640) is None


def test_a_turn_whose_equations_are_singular_gives_no_lens(monkeypatch):
    monkeypatch.setattr(linalg, "cho_factor", Mock(side_effect=linalg.LinAlgError))
    assert fit_lens(observe(500, 0, 0.7), 640) is None


def test_turns_that_disagree_increase_the_uncertainty():
    def std(*focal_px):
        fits = [LensFit(np.array([np.log(one), 0]), 1e-6 * np.eye(2), 60, 0.2) for one in focal_px]
        return with_measured_lens(CAMERA, fits).focal_certainty.std

    assert std(500, 500, 500) < std(500) < std(430, 500, 580)


def test_one_wrong_turn_hardly_changes_the_focal_length():
    fits = [LensFit(np.array([np.log(one), 0]), 1e-6 * np.eye(2), 60, 0.2) for one in (495, 500, 505, 800)]
    assert with_measured_lens(CAMERA, fits).intrinsics[0, 0] == pytest.approx(500, rel=0.01)


@pytest.mark.parametrize(
    ("focal_px", "turned_deg", "expected"), [(316, 13, False), (316, 25, True), (1900, 13, True)]
)
def test_a_gentle_bend_measures_only_a_narrow_lens(focal_px, turned_deg, expected):
    fit = LensFit(np.array([np.log(focal_px), 0]), np.diag([0.04, 0.005]) ** 2, turned_deg, 0.4)
    assert is_usable(fit, 640) is expected


def test_turns_are_found_by_their_size_and_sway_is_none():
    sweeps = 0.01 * np.sin(np.arange(600.0))
    sweeps[100:160] += 0.006
    sweeps[400:430] -= 0.04
    sweeps[415] = np.nan
    sweeps[250:253] += 0.07
    found = np.array([turn[:2] for turn in find_turns(sweeps, 1 / 6)])
    np.testing.assert_allclose(found, [(400, 430), (100, 160)], atol=5)


def test_whole_cars_give_the_height_of_a_pitched_camera():
    height_m, pitch = 2.2, 0.06
    to_pixels = CAMERA.intrinsics @ Rotation.from_rotvec((pitch, 0, 0)).as_matrix()
    ids = np.zeros((360, 640), np.int32)
    things = [("car", -7, 12, 1.5), ("car", 0, 16, 1.5), ("truck", 4, 15, 3.5), ("car", 8.5, 10, 0.8)]
    for number, (_, x, z, tall_m) in enumerate(things, 1):
        corners = to_pixels @ np.array([(x - 0.9, height_m - tall_m, z), (x + 0.9, height_m, z)]).T
        (left, right), (top, bottom) = np.rint(corners[:2] / corners[2] + 0.5).astype(int)
        ids[top:bottom, left:right] = number
    objects = Instances(ids, classes=tuple(thing[0] for thing in things))
    down = np.array([0, np.cos(pitch), np.sin(pitch)])
    heights = measure_heights(objects, Hints(intrinsics=CAMERA.intrinsics), down)
    assert [height for height, _ in heights] == pytest.approx([height_m] * 2, rel=0.04)
    assert with_measured_height(CAMERA, heights) is None
    assert with_measured_height(CAMERA, 5 * heights).height_m == pytest.approx(height_m, rel=0.04)
