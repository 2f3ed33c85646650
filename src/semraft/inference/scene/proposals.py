"""The candidate flows among which the selection chooses.

Six candidate flows are computed. The first two are the given flow and OpenCV's DIS, initialized with the
given flow. The next two are the static scene, from semi-global matching along the epipolar lines, and the
road plane. The last two are an affine motion for each object and, for near labeled objects, a rigid body with
its own epipole and a curved surface. Objects without a label are found by matching patches that the static
scene does not explain.
"""

from typing import NamedTuple

import numpy as np

from semraft.geometry.types import Hints, SceneOptions
from semraft.inference.scene.affinities import Affinities, add_local_offset, cut_outlines, join_outlines
from semraft.inference.scene.boxes import find_background, rate_boxes
from semraft.inference.scene.dense import dense_inverse_search, opencv_flow
from semraft.inference.scene.matches import Matches, ObjectIds, find_matches
from semraft.inference.scene.matching import HALF, ImagePair, Map, Positions, Region, local_mean, prepare_pair
from semraft.inference.scene.objects import move_objects
from semraft.inference.scene.ratings import Rating, find_cells, rate_proposal
from semraft.inference.scene.static_scene import solve_static_scene
from semraft.inference.scene.two_view import TwoView, estimate_two_view
from semraft.inference.scene.unlabeled import find_unlabeled_objects
from semraft.ops.kernels.side_tasks import SideTask
from semraft.sample import Flow, Image


class Candidates(NamedTuple):
    """The targets of each proposal. Where a proposal does not apply, it repeats a more general one."""

    given: Positions
    dis: Positions
    static: Positions
    road: Positions
    """The road's plane, and infinite depth above the horizon."""
    affine: Positions
    """The affine motions of labeled and of discovered objects."""
    near: Positions
    """The same, but with large labeled objects as rigid bodies."""


class Proposals(NamedTuple):
    """The candidate flows of a pair on the half grid, and their intermediate results."""

    pair: ImagePair
    geometry: TwoView
    candidates: Candidates
    objects: ObjectIds
    """The labeled objects that are large enough."""
    matched: Region
    """The points whose static flow was matched and not interpolated."""
    affinities: Affinities
    is_road_known: bool
    """Whether the road comes from the hints."""
    has_object_motion: Region
    hulls: Region
    """The convex hulls of the matches of discovered objects."""
    boxed: Region
    """The points of the labels that are boxes."""
    behind: Region
    """The background inside the labels that are boxes, which is not part of `objects`."""
    added: Region
    """The points of `objects` that their labels have missed."""
    rated: tuple[tuple[Positions, Rating], ...] = ()
    """The candidates of the background with their ratings, which are computed beside the objects."""


def propose(
    image1: Image,
    image2: Image,
    flow: Flow | None,
    objects: ObjectIds | None,
    hints: Hints,
    options: SceneOptions,
) -> tuple[Proposals, Flow]:
    """Compute all proposals, and return them with the given flow, which is DIS if `flow` is None."""
    pair = prepare_pair(image1, image2, hints.fixed)
    if flow is None:
        # Where a sequence has given the road, the other proposals correct most of what DIS gets wrong.
        flow = dense_inverse_search(*pair.grays, is_rough=hints.road is not None)
        given = dis = pair.targets_of(flow)
    else:
        given = pair.targets_of(flow)
        dis = pair.targets_of(opencv_flow(image1, image2, start=flow)) if options.dis else given
    nowhere = np.zeros(pair.texture.shape, bool)
    fixed = nowhere if hints.fixed is None else hints.fixed[HALF]
    ids = np.zeros(fixed.shape, np.int32) if objects is None else np.where(fixed, np.int32(0), objects[HALF])
    if (
        hints.veiled is not None and options.road
    ):  # Like a fixed part, a reflection is excluded from the fits.
        fixed = fixed | (hints.veiled[HALF] & (ids == 0))
    if objects is not None:
        ids[(4 * np.bincount(ids.ravel()) < options.min_object_pixels)[ids]] = 0

    # The static scene continues behind the outline of a box, but the box is excluded from the fits.
    labeled = nowhere if objects is None else objects[HALF] > 0
    boxed, prior = rate_boxes(ids, labeled if hints.dropped is None else labeled | hints.dropped[HALF])
    matches = find_matches(pair, given, dis, ids * ~boxed, fixed, options.min_texture)
    matches = matches._replace(voters=matches.voters & ~boxed)
    geometry = estimate_two_view(pair, matches.targets, matches.voters, hints, options)
    geometry, static, road, matched = _propose_background(pair, geometry, matches, dis, hints, options)
    candidates = Candidates(given, dis, static, road, affine=static, near=static)
    is_road_known = hints.road is not None and geometry.road is not None
    found = Proposals(
        pair,
        geometry,
        candidates,
        ids,
        matched,
        matches.affinities,
        is_road_known,
        has_object_motion=nowhere,
        hulls=nowhere,
        boxed=boxed,
        behind=nowhere,
        added=nowhere,
    )
    rated = SideTask(_rate_background, found)
    if options.object_motion and ids.any():
        found = _add_labeled_objects(found, matches._replace(objects=ids), prior, hints, options)
    if options.object_motion and options.unlabeled_objects and geometry.motion is not None:
        found = _add_unlabeled_objects(found, matches.targets, fixed)
    return found._replace(rated=rated.result()), flow


def _rate_background(found: Proposals) -> tuple[tuple[Positions, Rating], ...]:
    cells = find_cells(found.pair, found.geometry)
    distinct = {id(dense): dense for dense in found.candidates}
    return tuple((dense, rate_proposal(found.pair, cells, dense)) for dense in distinct.values())


def _propose_background(
    pair: ImagePair, geometry: TwoView, matches: Matches, dis: Positions, hints: Hints, options: SceneOptions
) -> tuple[TwoView, Positions, Positions, Region]:
    """Return the geometry with its final road, the candidates `static` and `road`, and the matched points."""
    static = dis
    matched = np.zeros_like(matches.voters)
    if options.static_scene and geometry.status == "standing":
        still = geometry.camera.targets(np.zeros_like(pair.texture))
        static = add_local_offset(still, pair.pixels, matches.targets, matches.voters, matches.affinities)
        return geometry, static, still, matched
    if options.static_scene and geometry.status == "driving":
        static, matched, plane = solve_static_scene(pair, geometry, matches, options.road and not hints.road)
        geometry = geometry._replace(road=plane)
    road = static if geometry.road is None else geometry.camera.targets(geometry.road.clip(0))
    return geometry, static, road, matched


def _add_labeled_objects(
    found: Proposals, matches: Matches, prior: Map, hints: Hints, options: SceneOptions
) -> Proposals:
    """Give each label its motions, and leave the background in a box to the static scene."""
    pair = found.pair
    static = found.candidates.static
    boxed = found.boxed
    behind = found.behind
    incomplete = hints.incomplete - set(np.unique(found.objects[boxed]).tolist())
    if incomplete:
        join_outlines(found.affinities, found.objects * ~boxed)
    affine, near, has_motion, ids = move_objects(
        pair,
        matches,
        found.geometry,
        static,
        options.near_objects,
        hints.bodies,
        prior > 0,
        incomplete,
    )
    if incomplete:
        cut_outlines(found.affinities, ids * ~boxed)
    if boxed.any():
        behind = find_background(pair, found.affinities, boxed, prior, static, near)
        affine = np.where(behind, static, affine)
        near = np.where(behind, static, near)
        ids = ids * ~behind
        has_motion = has_motion & ~behind
        cut_outlines(found.affinities, ids * boxed)
    candidates = found.candidates._replace(affine=affine, near=near)
    return found._replace(
        candidates=candidates,
        objects=ids,
        has_object_motion=has_motion,
        behind=behind,
        added=(ids > 0) & (found.objects == 0),
    )


def _add_unlabeled_objects(found: Proposals, dense: Positions, fixed: Region) -> Proposals:
    """Search for motions where neither the static scene nor a labeled object matches."""
    pair = found.pair
    before = found.candidates
    labeled = found.has_object_motion
    explained = before.static
    free = ~labeled & ~fixed
    if labeled.any():
        is_better = local_mean(pair.cost(before.near) - pair.cost(before.static), 9) < 0
        explained = np.where(is_better, before.near, before.static)
    moved, around, hulls = find_unlabeled_objects(
        pair, found.geometry, explained, dense, free, found.is_road_known
    )
    affine = np.where(around, moved, before.affine)
    near = np.where(around, moved, before.near) if labeled.any() else affine
    candidates = before._replace(affine=affine, near=near)
    return found._replace(candidates=candidates, has_object_motion=labeled | around, hulls=hulls)
