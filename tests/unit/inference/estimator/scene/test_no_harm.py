"""No form of labels makes a region of a busy street clearly worse than it is without labels."""

from functools import cache

import cv2
import numpy as np
import pytest
from benchmarks.results.scorecard.cases import Frames
from benchmarks.tools.rendered_car import Thing, render_street

import semraft
from semraft import Instances
from semraft.inference.objects.sources import instances_of_sample
from semraft.sample.instances import number_parts
from tests.helpers import REAL_DATA, needs_real_data

pytestmark = pytest.mark.extended  # The kernels of the fit take seconds to compile.

SIZE = 208, 560
HARM_POINTS = 8
"""The rise of a region's Fl that counts as harm. The faults that this law guards against add 20 to 60."""
MIN_PIXELS = 1000
BLUE = 70, 110, 170


def build_street(name):
    """Return the things of a street, each with its class, or with "" if no detector would label it."""
    random = np.random.default_rng(124)

    def place(right_m, ahead_m, *others, **options):
        return Thing(
            right_m + random.uniform(-0.1, 0.1), ahead_m + random.uniform(-0.2, 0.2), *others, **options
        )

    streets = {
        "rows": {
            **{
                place(3.2, ahead_m, color=tuple(random.integers(60, 190, 3))): "car"
                for ahead_m in (6.5, 12, 17.5)
            },
            place(-3, 7.5, np.pi, 0.7): "car",
            place(-3, 13, np.pi, 0.1, color=BLUE): "car",
        },
        "truck and trailer": {
            place(-3.8, 13, np.pi, 0.7, (2.5, 3.2, 10)): "vehicle",
            place(3, 8.5, 0, 1.1): "car",
            place(3, 5, 0, 1.1, (1.6, 0.8, 1.6), BLUE): "",
        },
        "barrier and cyclist": {
            place(-3.6, 8, np.pi, 0.7): "car",
            place(-1.9, 21, 0, 0, (0.2, 0.5, 38), BLUE): "",
            place(2.6, 7, 0, 0.9): "car",
            place(0.9, 5.8, 0, 0.5, (0.4, 1.7, 1.6), BLUE): "",
        },
    }
    return streets[name]


def to_masks(ids, names):
    return Instances(ids, names).select(np.array(names) != "")


def to_class_map(ids, names):
    regions = number_parts(to_masks(ids, names).ids > 0)
    return Instances(regions, ("car",) * regions.max(), is_region=np.ones(regions.max(), bool))


def to_binary_mask(ids, names):
    return to_masks(ids, names).ids > 0


def to_boxes(ids, names):
    return to_masks(ids, names).boxes


def to_loose_boxes(ids, names):
    masks = to_masks(ids, names)
    margins = 0.1 * (masks.boxes[:, 2:] - masks.boxes[:, :2])
    return {"boxes": masks.boxes + np.hstack([-margins, margins]), "labels": masks.classes}


@cache
def score_regions(things, names=None, form=None, seed=0):
    """Return the Fl of the background and of each large thing. A seed changes some pixels' lowest bit."""
    (image1, truth, ids), (image2, _, _) = (render_street(frame, things, SIZE) for frame in (0, 1))
    image1, image2 = Frames(None, seed).disturb([image1, image2])
    flow = semraft.estimate_scene(image1, image2, None, form and form(ids, names)).flow
    large = np.flatnonzero(np.bincount(ids.ravel()) >= MIN_PIXELS)
    return {int(number): semraft.evaluate_flow(flow, truth, ids == number)["fl"] for number in large}


@pytest.mark.parametrize("form", [to_masks, to_class_map, to_binary_mask, to_boxes, to_loose_boxes])
@pytest.mark.parametrize(
    "name", ["rows", pytest.param("truck and trailer", marks=pytest.mark.slow), "barrier and cyclist"]
)
def test_labels_harm_no_region(name, form):
    things, names = zip(*build_street(name).items(), strict=True)
    # Beside a loose box, rounding moves the trailer's Fl between 3 and 16, so its usual value counts.
    seeds = range(7 if (name, form) == ("truck and trailer", to_loose_boxes) else 1)
    runs = [score_regions(things, names, form, seed) for seed in seeds]
    for number, plain in score_regions(things).items():
        assert np.median([run[number] for run in runs]) <= plain + HARM_POINTS, number


@pytest.mark.parametrize("form", [to_class_map, to_binary_mask])
def test_the_near_cars_of_a_region_gain_as_with_their_own_masks(form):
    things, names = zip(*build_street("rows").items(), strict=True)
    plain, masked, merged = (
        score_regions(things, *labels) for labels in ((), (names, to_masks), (names, form))
    )
    for near in (1, 4):
        assert masked[near] < plain[near] / 2
        assert merged[near] < plain[near] / 2


def test_the_matches_protect_a_second_car_in_a_mask_that_claims_to_be_one_car():
    things = Thing(-3, 7.5, np.pi, 0.7), Thing(-1.2, 11, np.pi, 0.0, (1.8, 1.2, 3), BLUE)

    def to_one_car(ids, names):
        return Instances(ids.clip(0, 1), ("car",))

    assert score_regions(things, (), to_one_car)[2] < score_regions(things)[2] + HARM_POINTS


def to_region(mask):
    return Instances(mask.astype(np.int32), ("car",), is_region=np.ones(1, bool))


def test_a_region_with_a_hole_gives_the_flow_of_the_whole_car():
    def to_whole(ids, names):
        return to_region(ids > 0)

    def to_hollow(ids, names):
        return to_region(ids > cv2.erode(ids.astype(np.uint8), np.ones((15, 15), np.uint8)))

    things = (Thing(-3, 7.5, np.pi, 0.7),)
    assert score_regions(things, (), to_hollow) == score_regions(things, (), to_whole)


def test_a_ragged_region_keeps_the_flow_without_labels():
    def to_comb(ids, names):
        y, x = np.indices(ids.shape)
        return to_region((ids > 0) & ((x % 40 < 24) | (abs(y - y[ids > 0].mean()) < 4)))

    things = (Thing(-3, 7.5, np.pi, 0.7),)
    assert score_regions(things, (), to_comb) == score_regions(things)


@needs_real_data
def test_two_near_cars_of_a_mask_do_not_get_one_flow():
    streets = semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs", "val")
    (sample,) = (streets.read(pair) for pair in streets.pairs if int(pair.id) == 5)
    ids = instances_of_sample(sample).ids
    farther = sample.valid & (ids == ids[250, 900])
    flows = (semraft.estimate_scene(sample.image1, sample.image2, None, one).flow for one in (None, ids > 0))
    plain, masked = (semraft.evaluate_flow(flow, sample.flow, farther)["fl"] for flow in flows)
    assert masked < plain + HARM_POINTS


def test_a_label_leaves_the_distant_flow_as_it_is():
    (image1, _, ids), (image2, _, _) = (
        render_street(frame, (Thing(-3, 9, np.pi, 0.7),), SIZE) for frame in (0, 1)
    )
    plain, labeled = (semraft.estimate_scene(image1, image2, None, one).flow for one in (None, ids))
    is_far = cv2.distanceTransform((ids == 0).view(np.uint8), cv2.DIST_C, 3) > 130
    assert is_far.mean() > 0.3
    assert abs(labeled - plain)[is_far].max() < 0.01 < abs(labeled - plain).max()


@needs_real_data
@pytest.mark.filterwarnings("ignore:.*the gray images")
@pytest.mark.parametrize("number", [138, 180])
def test_a_label_leaves_the_camera_as_it_is_in_a_street_without_a_road(number):
    streets = semraft.open_dataset("kitti-2012", REAL_DATA / "kitti2012_rebuilt", "val")
    (sample,) = (streets.read(pair) for pair in streets.pairs if int(pair.id) == number)
    flow = semraft.predict(semraft.load(), sample.image1, sample.image2)
    plain, labeled = (
        semraft.estimate_scene(sample.image1, sample.image2, flow, one)
        for one in (None, [[0, 170, 450, 370]])
    )
    assert np.array_equal(labeled.camera.rotation, plain.camera.rotation)


def test_a_label_leaves_a_stationary_camera_as_it_is(rng):
    texture = cv2.GaussianBlur(rng.integers(0, 256, (140, 260, 3), np.uint8), (0, 0), 1.2)
    noisy = (cv2.add(texture, rng.integers(0, 8, texture.shape, np.uint8)) for _ in range(2))
    image1, image2 = (image[:, left : left + 256].copy() for image, left in zip(noisy, (0, 1), strict=True))
    plain, labeled = (
        semraft.estimate_scene(image1, image2, None, one) for one in (None, [[10, 60, 120, 130]])
    )
    assert plain.status == "standing"
    assert np.array_equal(labeled.static_flow, plain.static_flow)
