"""A single pair finds a blank road as a video does, unless its own matches have that road."""

from functools import cache

import numpy as np
import pytest
from benchmarks.results import planes
from benchmarks.results.real_pairs import read_video, real_pairs

import semraft
from semraft.inference.estimator import step
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.scene.street import street

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]


@cache
def read_pair(name):
    pair = next(pair for pair in planes.read_pairs(REAL_DATA) if pair.name == name)
    return read_video(pair.clip, pair.frame, pair.frame + 2)[0], pair.regions


def worst(regions, flow, kind):
    return max(region.score(np.asarray(flow))[0] for region in regions if region.kind == kind)


def first_of_stream(*images):
    stream = semraft.Stream(semraft.load())
    return list(map(stream.push, images))[-1].flow


WAYS = {
    "predict": lambda *images: semraft.predict(semraft.load(), *images),
    "refine_flow": lambda *images: semraft.refine_flow(*images, np.zeros((*images[0].shape[:2], 2), "f")),
    "estimate_scene": lambda *images: semraft.estimate_scene(*images, None).flow,
    "stream": first_of_stream,
}


@needs_real_data
@pytest.mark.parametrize("way", WAYS)
def test_a_single_pair_has_its_compressed_road(way):
    images, regions = read_pair("gentle_bend-48")
    assert worst(regions, WAYS[way](*images), "road") < 10


@needs_real_data
@pytest.mark.parametrize("name", ["freeway-77", "reflections-80"])
def test_a_single_pair_keeps_its_hood(name):
    images, regions = read_pair(name)
    flow = WAYS["predict"](*images)
    assert worst(regions, flow, "hood") < 5
    assert worst(regions, flow, "road") < 50


@needs_real_data
def test_a_faint_reflection_on_the_near_road_is_no_hood():
    images, regions = read_pair("solidWhiteRight-178")
    assert worst(regions, WAYS["predict"](*images), "road") < 10


def assert_likely_road_is_unused(images, monkeypatch):
    roads = []

    def ignore_road(picture, matched):
        roads.append(picture.working.hints.likely_road)
        return picture, matched

    flow = WAYS["predict"](*images)
    monkeypatch.setattr(step, "adopt_likely_road", ignore_road)
    np.testing.assert_array_equal(WAYS["predict"](*images), flow)
    assert roads[0] is not None


def test_matches_that_follow_the_road_keep_their_own_geometry(monkeypatch):
    assert_likely_road_is_unused(street()[:2], monkeypatch)


@needs_real_data
def test_a_road_that_matches_a_flower_by_chance_is_not_used(monkeypatch):
    (sample,) = real_pairs(REAL_DATA / "middlebury/Hydrangea", ["Hydrangea"])
    assert_likely_road_is_unused((sample.image1, sample.image2), monkeypatch)
