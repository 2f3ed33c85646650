"""A result states only what the images and the tracks support."""

from dataclasses import replace

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.confidence import MIN_CONFIDENCE, lower_confidence
from semraft.inference.estimator.tracking.motions import confirm_motions
from semraft.inference.writers.tables import TABLES, MeanSpeed
from tests.unit.inference.jobs.pair_facts import car, facts_of


def test_a_contradicted_flow_stays_and_loses_its_confidence(rng):
    image1 = cv2.GaussianBlur(rng.integers(0, 256, (96, 160, 3), np.uint8), (0, 0), 1)
    image1[:, 130:] = 100
    image2 = np.roll(image1, 5, axis=0)
    image2[30:70, 20:60] = image1[30:70, 20:60]
    flow = np.full((96, 160, 2), (0, 5), np.float32)
    ones = np.ones((96, 160), np.float32)
    scene = lower_confidence(
        replace(facts_of().scene, flow=flow, confidence=ones, moving=ones < 0), image1, image2
    )
    assert (scene.flow == (0, 5)).all()
    assert scene.confidence[36:60, 26:54].mean() < 0.05
    assert scene.confidence[:80, 75:130].all()


@pytest.mark.parametrize(
    ("flow_px", "has_road", "sky", "ground"), [(0, True, 1, 1), (6, True, 0, 1), (0, False, 1, 0)]
)
def test_a_blank_pixel_is_confident_only_as_sky_or_road(flow_px, has_road, sky, ground):
    image = np.zeros((40, 60, 3), np.uint8)
    scene = facts_of().scene
    scene = replace(scene, flow=scene.flow + flow_px, confidence=scene.confidence + 1, has_road=has_road)
    is_confident = lower_confidence(scene, image, image).confidence > MIN_CONFIDENCE
    assert (is_confident[:18].mean(), is_confident[22:].mean()) == (sky, ground)


def street_of(flow_px, rng):
    """Return a scene without a road whose flow is right, and its two textured images."""
    image = cv2.GaussianBlur(rng.integers(0, 256, (96, 160, 3), np.uint8), (0, 0), 1)
    ones = np.ones((96, 160), np.float32)
    flow = np.full((96, 160, 2), (flow_px, 0), np.float32)
    scene = replace(
        facts_of().scene, flow=flow, confidence=ones, moving=ones < 0, has_road=False, camera=None
    )
    return scene, image, np.roll(image, flow_px, axis=1)


def test_texture_that_does_not_match_is_not_confident(rng):
    scene, image1, image2 = street_of(3, rng)
    image2[:, 80:] = image2[::-1, 80:]
    is_confident = lower_confidence(scene, image1, image2).confidence > MIN_CONFIDENCE
    assert is_confident[:, :70].mean() > 0.95
    assert is_confident[:, 95:].mean() < 0.05


@pytest.mark.parametrize(("flow_px", "may_drive", "ground"), [(0, True, 0), (0, False, 1), (3, True, 1)])
def test_motionless_ground_is_not_confident_in_a_drive_without_a_road(flow_px, may_drive, ground, rng):
    is_confident = lower_confidence(*street_of(flow_px, rng), may_drive=may_drive).confidence > MIN_CONFIDENCE
    assert is_confident[:45, :150].all()
    assert is_confident[50:, :150].mean() == ground


def test_the_table_has_the_confident_fraction():
    facts = facts_of()
    confidence = np.where(np.arange(60) < 15, np.float32(0.9), np.full((40, 1), 0.5, np.float32))
    table = TABLES["pairs"]
    (row,) = table.rows(facts._replace(scene=replace(facts.scene, confidence=confidence)))
    assert dict(zip(table.columns.split(), row, strict=True))["confident_frac"] == 0.25


def test_the_mean_speed_counts_the_time_of_the_repeats_before_a_pair():
    facts = facts_of(duration_s=0.3)
    assert MeanSpeed().plus(facts._replace(pair=replace(facts.pair, duration_s=0.1))).duration_s == 0.3


@pytest.mark.parametrize(
    ("verdicts", "is_moving"),
    [
        ("MMM", True),
        (12 * "m", True),
        (60 * "." + 15 * "M", True),
        ("mmm", None),
        (20 * "." + "MM", None),
        ("........M...MMmmmmm", None),
    ],
)
def test_an_object_must_move_for_a_while_and_away_from_the_border(verdicts, is_moving):
    """A lowercase letter is a pair in which the object moves at the border."""
    times = {}
    for verdict in verdicts:
        motion = car(1, None, is_moving=verdict != "." or None, left=0 if verdict == "m" else 40)
        (motion,), times = confirm_motions([motion], times, 100, 1 / 30)
    assert motion.is_moving is is_moving
