"""The corrections of a pair's scene by the earlier pairs of its drive."""

from copy import deepcopy
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.camera.depth import KnownDepth, use_known_depth
from semraft.inference.estimator.depth_map import DepthSources
from semraft.inference.estimator.imaging.levels import standardize
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.scene.cars.car_state import KnownCar
from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.state import Memory
from semraft.inference.estimator.views import Views
from semraft.sample import Flow, required
from semraft.sample.geometry.bars import Box, find_picture
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import Region, Scene


class Corrected(NamedTuple):
    """A scene with its final flow, and what the remaining stages need to judge it."""

    scene: Scene
    own_flow: Flow
    """The flow without the depth of earlier pairs."""
    sources: DepthSources | None = None
    """It is None unless the pair is part of a drive."""


def recall_cars(memory: Memory, seen: Observation) -> dict[int, KnownCar]:
    """Return the cars of the preceding pair, by their numbers in the present pair's labels."""
    return {number: memory.cars[track] for number, track in _list_tracks(seen) if track in memory.cars}


def recall_confirmed(memory: Memory) -> Scene:
    """Return a copy of the remembered scene, without the marks that are not confirmed."""
    scene = deepcopy(required(memory.scene))
    if memory.new_marks is not None:
        scene.moving[memory.new_marks] = False
    return scene


def remember(seen: Observation, scene: Scene, depth: KnownDepth | None, cars: dict[int, KnownCar]) -> Memory:
    """Return what the next pair gets. A car that was split from a region has no track, and is forgotten."""
    # The caller may change the arrays of the result.
    if seen.pair.may_be_carried:
        copy = deepcopy(scene)
    else:  # A solved pair reads only these.
        copy = replace(scene, flow=scene.flow.copy(), moving=scene.moving.copy())
    return Memory(
        copy, depth, {track: cars[number] for number, track in _list_tracks(seen) if number in cars}
    )


def _list_tracks(seen: Observation) -> list[tuple[int, int]]:
    """Return the number and the track id of each labeled object."""
    return list(enumerate(seen.objects.numbers, start=1)) if seen.objects and seen.is_in_drive else []


def apply_known_depth(
    memory: Memory, views: Views, proposals: Proposals, scene: Scene
) -> tuple[Corrected, KnownDepth | None]:
    """Give the static pixels without a match their earlier depth. Also return the depth of image 2."""
    seen = views.seen
    working = views.working
    on_object = _pad_bars(proposals.on_object, find_picture(working.image1, working.image2), working.size)
    sources = collect_depth_sources(views, resize_mask(find_fixed(views), scene.moving.shape))
    second = standardize(working.image2, seen.levels.without_amplified_artifacts())
    corrected, depth = use_known_depth(memory.depth, scene, sources.image, second, sources.fixed, on_object)
    return Corrected(corrected, scene.flow, sources), depth


def collect_depth_sources(views: Views, fixed: Region) -> DepthSources:
    """Return what decides the depth of a scene whose pixels `fixed` are fixed to the camera."""
    seen = views.seen
    image = standardize(views.working.image1, seen.levels.without_amplified_artifacts())
    road = views.rectified.hints.road
    return DepthSources(image, fixed, road, seen.motion.travel.distance_m, seen.objects, seen.readings)


def find_fixed(views: Views) -> Region:
    """Return the fixed pixels with the black bars, at the working size."""
    working = views.working
    picture = find_picture(working.image1, working.image2)
    known = views.rectified.hints.fixed
    fixed = np.ones(working.size, bool)
    fixed[picture] = False if known is None else resize_mask(known, working.size)[picture]
    return fixed


def _pad_bars(mask: Region, picture: Box, size: tuple[int, ...]) -> Region:
    """Place a mask of the picture between the black bars."""
    padded = np.zeros(size, bool)
    padded[picture] = resize_mask(mask, padded[picture].shape)
    return padded
