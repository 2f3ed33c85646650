"""The corrections of a pair's scene by the earlier pairs of its drive."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.drive.camera.depth import KnownDepth, use_known_depth
from semraft.drive.depth_map import DepthSources
from semraft.drive.imaging.levels import standardize
from semraft.drive.observation import Observation
from semraft.drive.scene.cars.car_state import KnownCar
from semraft.drive.scene.choice.proposals import Proposals
from semraft.drive.scene.correspondence.matching import Box
from semraft.drive.scene.picture.bars import find_picture
from semraft.drive.state import Memory
from semraft.drive.views import Views
from semraft.geometry.sizes import resize_mask
from semraft.geometry.types import Region, Scene
from semraft.sample import Flow, Image, Mask


class Corrected(NamedTuple):
    """A scene with its final flow, and what the remaining stages need to judge it."""

    scene: Scene
    own_flow: Flow
    """The flow without the depth of earlier pairs."""
    previous: Scene | None = None
    sources: DepthSources | None = None
    """It is None unless the pair is part of a drive."""


def recall_cars(memory: Memory, seen: Observation) -> dict[int, KnownCar]:
    """Return the cars of the preceding pair, by their numbers in the present pair's labels."""
    return {number: memory.cars[track] for number, track in _list_tracks(seen) if track in memory.cars}


def remember(seen: Observation, scene: Scene, depth: KnownDepth | None, cars: dict[int, KnownCar]) -> Memory:
    """Return what the next pair gets. A car that was split from a region has no track, and is forgotten."""
    # The caller may change the arrays of the result.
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
    size = views.working.size
    hints = views.rectified.hints
    images: tuple[Image, Image] = views.working.image1, views.working.image2
    picture = find_picture(*images)
    on_object = _pad_bars(proposals.on_object, picture, size)
    fixed = resize_mask(_mark_bars(hints.fixed, picture, size), scene.moving.shape)
    first, second = (standardize(image, seen.levels.without_amplified_artifacts()) for image in images)
    corrected, depth = use_known_depth(memory.depth, scene, first, second, fixed, on_object)
    sources = DepthSources(
        first, fixed, hints.road, seen.motion.travel.distance_m, seen.objects, seen.readings
    )
    return Corrected(corrected, scene.flow, memory.scene, sources), depth


def _mark_bars(known: Mask | None, picture: Box, size: tuple[int, ...]) -> Region:
    """Return the fixed pixels with the black bars."""
    fixed = np.ones(size, bool)
    fixed[picture] = False if known is None else resize_mask(known, size)[picture]
    return fixed


def _pad_bars(mask: Region, picture: Box, size: tuple[int, ...]) -> Region:
    """Place a mask of the picture between the black bars."""
    padded = np.zeros(size, bool)
    padded[picture] = resize_mask(mask, padded[picture].shape)
    return padded
