"""The candidate flows among which the selection chooses.

Six candidate flows are computed. The first two are the input flow and OpenCV's DIS, initialized with the
input flow. The next two are the static scene, from semi-global matching along the epipolar lines, and the
road plane. The last two are an affine motion for each object and, for near labeled objects, a rigid body with
its own epipole and a curved surface. Objects without a label are found by matching patches that the static
scene does not explain.
"""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.background.static_scene import refill_static_scene, solve_static_scene
from semraft.inference.estimator.scene.choice.ratings import Rating, find_cells, rate_proposal
from semraft.inference.estimator.scene.correspondence.affinities import (
    Affinities,
    add_local_offset,
    cut_outlines,
)
from semraft.inference.estimator.scene.correspondence.matches import (
    Matches,
    ObjectIds,
    find_matches,
    separate_objects,
)
from semraft.inference.estimator.scene.correspondence.matching import (
    HALF,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    prepare_pair,
)
from semraft.inference.estimator.scene.ego_motion.consistency import is_not_static
from semraft.inference.estimator.scene.ego_motion.stationary import find_changed
from semraft.inference.estimator.scene.ego_motion.two_view import MIN_POINTS, TwoView, estimate_two_view
from semraft.inference.estimator.scene.foreground.boxes import find_background, rate_boxes
from semraft.inference.estimator.scene.foreground.objects import move_objects
from semraft.inference.estimator.scene.foreground.unlabeled import Discovery, find_unlabeled_objects
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.ops.classical_flow import dense_inverse_search, search_briefly
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side
from semraft.sample import Flow
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.types import SceneOptions

MAX_UNEXPLAINED_FRAC = 0.2
"""The camera's motion is fitted again without the labeled objects if it misses more of the other matches."""
CHANGE_MARGIN = 15
"""The side of the square around a changed point in which an object may lie, on the half grid."""


class Candidates(NamedTuple):
    """The targets of each proposal. Where a proposal does not apply, it repeats a more general one."""

    input: Positions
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
    box_background: Region
    """The background inside the labels that are boxes, which is not part of `objects`."""
    added: Region
    """The points of `objects` that their labels have missed."""
    matches: Matches
    fixed: Region
    """The points that are fixed to the camera, or that show mainly reflections."""
    on_object: Region
    """The unlabeled points of a sequence's moving objects. The known road and depth apply only elsewhere."""
    rated: tuple[Rating, ...] = ()
    """The ratings of the candidates before any object was added."""
    discoveries: tuple[Discovery, ...] = ()
    regions: frozenset[int] = frozenset()
    """The objects that are regions of a class map or a plain mask, or that were split from one."""


class MatchedPair(NamedTuple):
    """A pair with its two dense flows, and the better match of each point."""

    pair: ImagePair
    flow: Flow
    """The input flow, or DIS if there is none."""
    input_targets: Positions
    dis: Positions
    labeled: Region
    """These points matter only if they mislead the estimate of the camera's motion."""
    fixed: Region
    matches: Matches


def match_pair(inputs: SceneInputs, options: SceneOptions, earlier: MatchedPair | None = None) -> MatchedPair:
    """Match the points of a pair. An `earlier` result for other hints saves the dense flows."""
    image1, image2, flow, objects, hints = inputs
    closed = hints.fixed
    if hints.unseen is not None:
        closed = hints.unseen if closed is None else closed | hints.unseen
    pair = prepare_pair(image1, image2, closed, hints.levels or Levels())
    if earlier is not None:
        flow, input_targets, dis = earlier.flow, earlier.input_targets, earlier.dis
    elif flow is None:
        # Where a sequence has given the road, the other proposals correct most of what DIS gets wrong.
        flow = dense_inverse_search(*pair.grays, is_rough=hints.road is not None)
        input_targets = dis = pair.targets_of(flow)
    else:
        input_targets = dis = pair.targets_of(flow)
        if options.dis:
            search = search_briefly if hints.is_small_step else dense_inverse_search
            dis = pair.targets_of(search(to_gray(image1), to_gray(image2), flow))
    nowhere = np.zeros(pair.texture.shape, bool)
    labeled = nowhere if objects is None else objects[HALF] > 0
    fixed = nowhere if closed is None else closed[HALF]
    if hints.veiled is not None and options.road:
        fixed = fixed | (hints.veiled[HALF] & ~labeled)  # A reflection is excluded from the fits too.
    matches = find_matches(pair, input_targets, dis, fixed, options.min_texture)
    return MatchedPair(pair, flow, input_targets, dis, labeled, fixed, matches)


def propose(matched_pair: MatchedPair, hints: Hints, options: SceneOptions) -> Proposals:
    """Fit the geometry, and compute the proposals without labels."""
    pair, _, input_targets, dis, labeled, fixed, matches = matched_pair
    nowhere = np.zeros_like(fixed)
    ids = np.zeros(fixed.shape, np.int32)
    geometry, matches = _fit_camera(pair, matches, labeled, hints, options)
    if hints.is_trial and geometry.is_close_call:
        geometry = geometry._replace(status="not rigid", motion=None)
    geometry, static, road, matched = _propose_background(pair, geometry, matches, dis, hints, options)
    proposals = Proposals(
        pair,
        geometry,
        Candidates(input_targets, dis, static, road, affine=static, near=static),
        ids,
        matched,
        matches.affinities,
        is_road_known=hints.road is not None and geometry.road is not None,
        has_object_motion=nowhere,
        hulls=nowhere,
        boxed=nowhere,
        box_background=nowhere,
        added=nowhere,
        matches=matches,
        fixed=fixed,
        on_object=nowhere,
    )
    rating_task = SideTask(rate_candidates, proposals)
    if options.object_motion and options.unlabeled_objects and geometry.motion is not None:
        movable = find_movable(proposals)
        discoveries = find_unlabeled_objects(
            pair, geometry, static, matches.targets, movable, proposals.is_road_known
        )
        proposals = add_discoveries(proposals, discoveries)
    return proposals._replace(rated=tuple(rating_task.result()))


def find_movable(proposals: Proposals) -> Region:
    """Return the points that may show an unlabeled moving object.

    Patches of noise resemble each other, so an object before a stationary camera must change by more.
    """
    pair = proposals.pair
    voters = proposals.matches.voters
    if proposals.geometry.status == "standing" and pair.levels.noisiness and voters.any():
        return np.asarray(~proposals.fixed & dilate(find_changed(pair, voters), CHANGE_MARGIN))
    return ~proposals.fixed


def _fit_camera(
    pair: ImagePair, matches: Matches, labeled: Region, hints: Hints, options: SceneOptions
) -> tuple[TwoView, Matches]:
    """Fit the camera's motion, and leave out the labeled objects only if they have outvoted the background.

    Any other change of the fit would only move the errors of walls and hedges, by chance.
    """
    geometry = estimate_two_view(pair, matches.targets, matches.voters, hints, options)
    background = matches.voters & ~labeled
    if not (matches.voters & labeled).any() or background.sum() < MIN_POINTS:
        return geometry, matches
    is_wrong = is_not_static(pair, geometry, matches.targets)[background].mean() > MAX_UNEXPLAINED_FRAC
    # Without a road, traffic before a stationary camera also fits a drive with a distant background.
    if is_wrong or geometry.road is None:
        other = estimate_two_view(pair, matches.targets, background, hints, options)
        if is_wrong or other.status != geometry.status:
            return other, matches._replace(voters=background)
    return geometry, matches


def add_labels(plain: Proposals, objects: ObjectIds, hints: Hints, options: SceneOptions) -> Proposals:
    """Add the motions of labeled objects to the proposals without labels, which stay unchanged."""
    labeled = objects[HALF] > 0
    ids = np.where(plain.fixed, np.int32(0), objects[HALF])
    ids[(4 * np.bincount(ids.ravel()) < options.min_object_pixels)[ids]] = 0
    boxed, prior = rate_boxes(ids, labeled if hints.dropped is None else labeled | hints.dropped[HALF])
    matches = separate_objects(plain.matches, ids * ~boxed)  # The scene continues behind a box's outline.
    static = plain.candidates.static
    matched = plain.matched
    if options.static_scene:
        static, matched = refill_static_scene(plain.geometry, static, matched, matches)
    proposals = plain._replace(
        candidates=plain.candidates._replace(static=static, affine=static, near=static),
        objects=ids,
        matched=matched,
        affinities=matches.affinities,
        has_object_motion=np.zeros_like(boxed),
        boxed=boxed,
        regions=hints.regions,
    )
    if options.object_motion and ids.any():
        proposals = _add_labeled_objects(proposals, matches._replace(objects=ids), prior, hints, options)
    # The discovered motion of a labeled object would spread it to the road around it.
    unlabeled = tuple(
        discovery
        for discovery in plain.discoveries
        if not _is_labeled(discovery, proposals.has_object_motion, hints)
    )
    return add_discoveries(proposals, unlabeled)


def _is_labeled(discovery: Discovery, labeled: Region, hints: Hints) -> bool:
    """Return whether labels cover a discovery. A confirmed object also supplies what a label misses."""
    if discovery.is_confirmed:  # Its outline is coarse, so a rim around exact labels does not count.
        return bool(
            dilate(labeled[discovery.box], 1 if hints.incomplete else 9)[discovery.hull].mean() > 0.97
        )
    return bool(labeled[discovery.box][discovery.hull].mean() >= 0.5)


def rate_candidates(proposals: Proposals) -> list[Rating]:
    """Return the rating of each candidate. Candidates that are the same array share one rating."""
    cells = find_cells(proposals.pair, proposals.geometry)
    rating_by_id = {id(rating.targets): rating for rating in proposals.rated}
    missing = {id(dense): dense for dense in proposals.candidates if id(dense) not in rating_by_id}
    ratings = map_side_by_side(lambda dense: rate_proposal(proposals.pair, cells, dense), missing.values())
    rating_by_id.update(zip(missing, ratings, strict=True))
    return [rating_by_id[id(dense)] for dense in proposals.candidates]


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
    proposals: Proposals, matches: Matches, prior: Map, hints: Hints, options: SceneOptions
) -> Proposals:
    """Give each label its motions, and leave the background in a box to the static scene."""
    pair = proposals.pair
    static = proposals.candidates.static
    boxed = proposals.boxed
    box_background = proposals.box_background
    incomplete = hints.incomplete - set(np.unique(proposals.objects[boxed]).tolist())
    affine, near, has_motion, ids = move_objects(
        pair, matches, proposals.geometry, static, options.near_objects, hints.bodies, prior > 0, incomplete
    )
    if incomplete:
        proposals = proposals._replace(
            affinities=separate_objects(proposals.matches, ids * ~boxed).affinities
        )
    if boxed.any():
        box_background = find_background(pair, proposals.affinities, boxed, prior, static, near)
        affine = np.where(box_background, static, affine)
        near = np.where(box_background, static, near)
        ids = ids * ~box_background
        has_motion = has_motion & ~box_background
        cut_outlines(proposals.affinities, ids * boxed)
    candidates = proposals.candidates._replace(affine=affine, near=near)
    return proposals._replace(
        candidates=candidates,
        objects=ids,
        has_object_motion=has_motion,
        box_background=box_background,
        added=(ids > 0) & (proposals.objects == 0),
    )


def add_discoveries(proposals: Proposals, discoveries: tuple[Discovery, ...]) -> Proposals:
    """Give each point around the discovered objects the best of their motions, unless a label has one."""
    labeled = proposals.has_object_motion
    affine = proposals.candidates.affine.copy()
    cost = np.full(labeled.shape, np.inf, np.float32)
    hulls = np.zeros_like(labeled)
    on_object = np.zeros_like(labeled)
    for box, hull, targets, motion_cost, is_confirmed, _ in discoveries:
        is_better = (motion_cost < cost[box]) & ~labeled[box] & ~proposals.fixed[box]
        np.copyto(affine[:, *box], targets, where=is_better)
        np.copyto(cost[box], motion_cost, where=is_better)
        np.copyto(hulls[box], hull, where=is_better)
        if is_confirmed:
            on_object[box] |= hull & ~labeled[box]
    around = np.isfinite(cost)
    near = np.where(around, affine, proposals.candidates.near) if labeled.any() else affine
    return proposals._replace(
        candidates=proposals.candidates._replace(affine=affine, near=near),
        on_object=on_object,
        has_object_motion=labeled | around,
        hulls=hulls,
        discoveries=discoveries,
    )
