"""The geometry of two views: whether the scene is rigid, how the camera moves, and where the road is.

A fundamental matrix, a homography and the road's plane are fitted to the matches that lie on texture. Black
bars and pixels that are fixed to the camera, such as the hood, are excluded. A match that ends behind a
fixed pixel is treated as leaving the image. No calibration is needed.
"""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    length,
    transform,
)
from semraft.inference.estimator.scene.ego_motion.camera import (
    ParallaxModel,
    decompose,
    is_across,
    nearest_rotation,
    to_fundamental,
    to_parallax_model,
)
from semraft.inference.estimator.scene.ego_motion.epipolar import HYPOTHESES, LINE_PX, fit_fundamental
from semraft.inference.estimator.scene.ego_motion.known_road import Ground, choose_road
from semraft.inference.estimator.scene.ego_motion.pan import fit_pan
from semraft.inference.estimator.scene.ego_motion.road import find_road, static_matches
from semraft.inference.estimator.scene.ego_motion.shutter import fit_row_shift, row_terms
from semraft.inference.estimator.scene.ego_motion.stationary import find_changed, is_background_stationary
from semraft.ops.kernels.side_tasks import SideTask
from semraft.sample import required
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.types import CameraMotion, SceneOptions, Status

MIN_POINTS = 60
MAX_POINTS = 2000
PLANE_PX = 1.0
"""Maximum reprojection error of an inlier of a homography."""
STATIONARY_PX = 0.25
"""The same limit for a background that is known to be stationary. It keeps slow traffic out of the fit."""
STATIONARY_FRAC = 0.85
"""The camera counts as stationary if a homography has this fraction of the fundamental matrix's inliers."""
CLEAR_FRAC = 0.9
"""Unless the homography has this fraction of all matches, a better flow may still show a drive."""
MIN_DRIVE_FRAC = 0.35
"""Minimum fraction of the matches that must fit the camera's motion if a road confirms that motion."""
MAX_CHANGED_FRAC = 0.001
"""A few lane marks or lights change a larger fraction of the matches by more than noise."""
NOISE_GAIN = 0.15
"""A match that follows only noise seldom lowers the cost of zero flow by more than this."""
MAX_GAINING_FRAC = 0.15
"""In a pair that differs only by noise, a smaller fraction of the matches exceeds `NOISE_GAIN`."""
ROCKING_PX = 4.0
"""The largest flow of the background of a camera that is known to be stationary."""
MIN_STATIONARY_VOTES = 0.2
"""With a smaller fraction of such matches, the test for a stationary background is not worth its time."""
MIN_FLOWING_PX = 0.5
"""The flow below which a match may be fixed to the camera."""
MIN_FLOWING_FRAC = 0.15
"""The fraction of the matches that must have more flow in a drive."""
MAX_PAN_COSINE = 0.2
"""A pan imitates only a drive at a right angle to the optical axis."""


class TwoView(NamedTuple):
    """The result of `estimate_two_view`. A rejected pair has no motion, and its model gives zero flow."""

    status: Status
    reason: str
    camera: ParallaxModel
    motion: CameraMotion | None = None
    road: Map | None = None
    """The parallax of the road's plane, which is negative above the horizon."""
    is_close_call: bool = False
    """Whether a stationary camera only narrowly beats a moving one."""
    fit_frac: float = 0.0
    """The fraction of the fitted matches that the motion explains."""


class _Matched(NamedTuple):
    """What each rival motion is fitted to."""

    pair: ImagePair
    matches: Positions
    intrinsics: Matrix

    def sample(self, use: Region, count: int = MAX_POINTS) -> list[np.ndarray]:
        """Return at most about `count` of the points in `use` and their matches, as arrays (N, 2)."""
        step = max(1, round((np.count_nonzero(use) / count) ** 0.5))
        grid = np.s_[step // 2 :: step, step // 2 :: step]
        return [points[:, *grid][:, use[grid]].T.copy() for points in (self.pair.pixels, self.matches)]


def estimate_two_view(
    pair: ImagePair, matches: Positions, voters: Region, hints: Hints, options: SceneOptions
) -> TwoView:
    """Estimate the camera's motion and the road from the matches of the points in `voters`."""
    assumed = centered_intrinsics(pair.size, options.field_of_view_deg)
    intrinsics = hints.intrinsics
    if intrinsics is None:
        intrinsics = assumed if hints.road is None else hints.road.camera.intrinsics
    matched = _Matched(pair, matches, intrinsics)
    known_road = hints.road if options.road and hints.road and hints.road.camera.translation.any() else None
    flow_px = length(matches - pair.pixels)
    # Traffic may outvote the background, which a stationary camera moves by very little.
    barely_moving = voters & (flow_px < ROCKING_PX)
    flowing = voters & (flow_px > MIN_FLOWING_PX)
    if hints.is_stationary and not _shows_drive(matched, voters, flowing, options):
        stationary = _fit_stationary(matched, barely_moving)
        return stationary._replace(reason="the sequence shows that the camera is stationary")
    if known_road:
        return _fit_with_known_road(matched, flowing, known_road)
    if is_only_noise(pair, matches, voters):
        return _fit_stationary(matched, barely_moving)._replace(reason="the images differ only by noise")
    geometry = _fit_majority(matched, voters, flowing, options)
    may_fit_traffic = geometry.status in ("driving", "not rigid") or geometry.is_close_call
    may_be_stationary = may_fit_traffic and barely_moving.sum() > MIN_STATIONARY_VOTES * voters.sum()
    direction = required(geometry.motion).translation if geometry.status == "driving" else None
    if may_be_stationary and is_background_stationary(
        pair, direction, find_street(pair, geometry, matches, flowing)
    ):
        stationary = _fit_stationary(matched, barely_moving)
        return stationary._replace(reason="the texture beside the moving things is motionless")
    is_sideways = direction is not None and abs(direction[2]) < MAX_PAN_COSINE
    if is_sideways and (pan := fit_pan(pair.size, *matched.sample(voters))) is not None:
        return _from_homography(matched, pan, "the camera pans after a subject")
    return geometry


def is_only_noise(pair: ImagePair, matches: Positions, voters: Region) -> bool:
    """Return whether no place changes far more than the others, and few matches are better than zero flow.

    Noise moves the matches along edges and across blank regions, where half of them fit some drive.
    """
    if not pair.levels.noisiness or voters.sum() < MIN_POINTS:
        return False
    if find_changed(pair, voters)[voters].mean() > MAX_CHANGED_FRAC:
        return False
    gains = (pair.local_cost(pair.pixels) - pair.local_cost(matches))[voters]
    return bool(np.mean(gains > NOISE_GAIN) < MAX_GAINING_FRAC)


def find_street(pair: ImagePair, geometry: TwoView, matches: Positions, flowing: Region) -> Region | None:
    """Return the flowing matches that fit a drive. Return None if nothing suggests a drive along a road."""
    if geometry.status != "driving" or (
        geometry.road is None and is_across(required(geometry.motion).translation)
    ):
        return None
    parallax, _, on_line = static_matches(pair.pixels, geometry.camera, matches)
    return np.asarray(flowing & on_line & (parallax > 0))


def _shows_drive(matched: _Matched, voters: Region, flowing: Region, options: SceneOptions) -> bool:
    """Return whether the matches show a drive along a road, and no stationary background beside it."""
    drive = _fit_drive_on_road(matched, voters, flowing, options)
    if drive is None or is_across(direction := required(drive.motion).translation):
        return False
    street = find_street(matched.pair, drive, matched.matches, flowing)
    return not is_background_stationary(matched.pair, direction, street)


def _fit_drive_on_road(
    matched: _Matched, voters: Region, flowing: Region, options: SceneOptions
) -> TwoView | None:
    """Fit a drive to the flowing matches, because a hood, text and reflections can outvote the scene."""
    if not options.road or flowing.sum() <= MIN_FLOWING_FRAC * voters.sum():
        return None
    drive = _fit_drive(matched, flowing)
    if drive is None or drive.fit_frac <= MIN_DRIVE_FRAC:
        return None
    road = find_road(matched.pair, drive.camera, matched.matches, flowing)
    return None if road is None else drive._replace(road=road)


def _fit_majority(matched: _Matched, voters: Region, flowing: Region, options: SceneOptions) -> TwoView:
    """Fit a drive on a road, or else the simplest motion that explains most of the matches."""
    if drive := _fit_drive_on_road(matched, voters, flowing, options):
        return drive
    zero_flow_model = to_parallax_model(matched.intrinsics, np.eye(3), np.zeros(3), matched.pair.pixels)
    drive = _fit_drive(matched, voters)
    if drive is None:
        return TwoView("no texture", "too few textured pixels match between the images", zero_flow_model)
    if drive.fit_frac < options.min_rigid_frac:
        return TwoView(
            "not rigid", f"only {drive.fit_frac:.0%} of the matches fit one camera motion", zero_flow_model
        )
    stationary = _fit_stationary(matched, voters, PLANE_PX)
    if stationary.fit_frac < STATIONARY_FRAC * drive.fit_frac:
        return drive
    return stationary._replace(is_close_call=stationary.fit_frac <= CLEAR_FRAC)


def _fit_stationary(matched: _Matched, use: Region, tolerance_px: float = STATIONARY_PX) -> TwoView:
    """Fit a camera that only rotates."""
    first, second = matched.sample(use)
    plane_frac = 0.0
    homography: Matrix = np.eye(3)
    if len(first) >= MIN_POINTS:
        ransac_fit, on_plane = cv2.findHomography(
            first, second, cv2.RANSAC, tolerance_px, maxIters=HYPOTHESES
        )
        if ransac_fit is not None:
            plane_frac = float(on_plane.mean())
            # A fit to the gaps in the traffic is wrong far from them, so it must explain more than no motion.
            still_frac = np.mean(length((second - first).T) < tolerance_px)
            if tolerance_px > STATIONARY_PX or still_frac < STATIONARY_FRAC * plane_frac:
                homography = ransac_fit
    reason = f"{plane_frac:.0%} of the matches fit one homography"
    return _from_homography(matched, homography, reason)._replace(fit_frac=plane_frac)


def _from_homography(matched: _Matched, homography: Matrix, reason: str) -> TwoView:
    pair, _, intrinsics = matched
    rotation = nearest_rotation(np.linalg.solve(intrinsics, homography @ intrinsics))
    camera = ParallaxModel(transform(homography, pair.pixels), np.zeros(3, np.float32))
    motion = CameraMotion(intrinsics, rotation, np.zeros(3))
    return TwoView("standing", reason, camera, motion)


def _fit_drive(matched: _Matched, use: Region, start: CameraMotion | None = None) -> TwoView | None:
    """Fit a translating camera. Return None if there are too few matches."""
    pair, _, intrinsics = matched
    points = matched.sample(use, MAX_POINTS // 2 if start else MAX_POINTS)
    if len(points[0]) < MIN_POINTS:
        return None
    first, second = (np.linalg.solve(intrinsics, to_homogeneous(xy).T) for xy in points)
    focal_px = float(intrinsics[0, 0])
    guess = None if start is None else to_fundamental(start, intrinsics)
    fit = fit_fundamental(first, second, LINE_PX / focal_px, guess)
    height = pair.size[0]
    fit, shift = fit_row_shift(first, second, row_terms(points[0][:, 1], height), focal_px, fit)
    pixels = pair.pixels
    if shift is not None:
        pixels = pixels + (shift @ row_terms(pixels[1, :, 0], height)).astype(np.float32)[..., None]
    homography, translation = decompose(fit.matrix, first, second)
    camera = to_parallax_model(intrinsics, homography, translation, pixels)
    motion = CameraMotion(intrinsics, nearest_rotation(homography), translation)
    reason = f"{fit.inlier_frac:.0%} of the matches fit the camera's motion"
    return TwoView("driving", reason, camera, motion, fit_frac=fit.inlier_frac)


def from_known_road(pair: ImagePair, known: RoadMotion) -> TwoView:
    """Return the geometry that a road's motion gives, without a fit."""
    motion = known.camera
    camera = to_parallax_model(motion.intrinsics, motion.rotation, motion.translation, pair.pixels)
    plane = transform(np.linalg.solve(motion.intrinsics.T, known.plane)[None], pair.pixels)[0]
    return TwoView("driving", "the camera's motion is known from the sequence", camera, motion, plane)


def _fit_with_known_road(matched: _Matched, flowing: Region, known: RoadMotion) -> TwoView:
    """Fit the pair's own camera, and let the images choose between it and the sequence's."""
    known_road_task = SideTask(from_known_road, matched.pair, known)
    drive = _fit_drive(matched, flowing, known.camera)
    hinted = known_road_task.result()
    if drive is None or drive.fit_frac <= MIN_DRIVE_FRAC:
        return hinted
    ground = Ground(hinted.camera, required(hinted.road))
    road = choose_road(matched.pair, ground, drive.camera, matched.matches, flowing)
    return hinted if road is None else drive._replace(road=road)
