"""The stage that confirms remembered and new objects, proposes their motions, and passes them on."""

import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals, add_discoveries, find_movable
from semraft.inference.estimator.scene.choice.ratings import CELL_PX, find_cells, to_cells
from semraft.inference.estimator.scene.correspondence.matches import compute_gradient
from semraft.inference.estimator.scene.correspondence.matching import (
    close_gaps,
    dilate,
    fill_hull,
    length,
    local_mean,
    sample,
)
from semraft.inference.estimator.scene.foreground.object_motion import (
    Motion,
    align,
    fit_affine,
    thin_out,
    to_motion,
)
from semraft.inference.estimator.scene.foreground.objects import LEAVING_BONUS, mean_cost
from semraft.inference.estimator.scene.foreground.unlabeled import AGREE_PX, MAX_PROPOSALS, Discovery
from semraft.inference.estimator.scene.traffic.outline import (
    Background,
    Outline,
    find_outline,
    mark_cells,
    to_points,
)
from semraft.inference.estimator.scene.traffic.seeds import (
    MIN_SEED_CELLS,
    KnownObject,
    Seed,
    extrapolate,
    find_seeds,
    to_seed,
)

MIN_TEXTURE = 1.0
"""The standard deviation of the gray levels that a witness needs."""
MAX_COST = 0.55
"""A motion with a higher matching cost gains nothing, however badly the background matches."""
GOOD_COST = 0.27
"""No other motion is tried if the remembered one has less than this cost."""
CURVED_CELLS = 300
"""A larger object gets a quadratic motion."""
MAX_GROWTH = 1.3
"""The motion is fitted again if the outline exceeds its seed by this factor."""
CHANGED_LEVELS = 5.0
"""The difference of gray levels above which a cell does not match the road."""
OUTLINE_BONUS = 0.2
"""Where motions overlap, an object's cost is lower by this much inside its outline."""
_FITTED_POINTS = 600


def add_traffic(
    proposals: Proposals, remembered: tuple[KnownObject, ...]
) -> tuple[Proposals, tuple[KnownObject, ...]]:
    """Add the moving objects to the proposals. Also return them as the next pair expects them."""
    cells = find_cells(proposals.pair, proposals.geometry)
    _, _, static, road, _, _ = proposals.rated
    is_textured = ((proposals.pair.texture > MIN_TEXTURE) & find_movable(proposals))[cells.corners]
    is_textured &= static.match.inside == 1  # Any false match beats a static scene that leaves the image.
    x, y = compute_gradient(proposals.pair)
    structure = np.stack([to_cells(product) for product in (x * x, x * y, y * y)])
    background = Background(cells, static, road, is_textured, structure, road.match.cost.clip(max=MAX_COST))
    new_seeds = find_seeds(proposals, background)

    remembered_seeds = [to_seed(proposals, known) for known in remembered]
    explained = np.full((*is_textured.shape, 2), np.nan, np.float32)
    objects = []
    for seed in remembered_seeds + new_seeds:
        if seed.points.shape[1] < MIN_SEED_CELLS or _is_explained(seed, explained):
            continue
        if (outline := _confirm(proposals, background, seed)) is not None:
            box, mask, _, targets, match = outline
            # Windows and wheels follow neither the object nor the background.
            is_changed = road.match.brightness[box] > CHANGED_LEVELS
            mask = close_gaps(mask | (fill_hull(np.argwhere(mask.T), mask.shape) & is_changed), 3)
            explained[box][mask] = targets[:, ::2, ::2][:, mask].T
            np.minimum(background.cost[box], match.cost, out=background.cost[box], where=mask)
            hull = mask.repeat(2, 0).repeat(2, 1)
            cost = local_mean(match.point_cost, 15) - np.float32(OUTLINE_BONUS) * hull
            cost[~dilate(hull, 17)] = np.inf  # Farther away, the motion would only match a dark sky.
            before = mark_cells(seed.points, box).repeat(2, 0).repeat(2, 1) if seed.is_remembered else None
            objects.append(
                Discovery(to_points(box), hull, targets, cost, is_confirmed=True, remembered=before)
            )
    largest = sorted(objects, key=lambda discovery: -np.count_nonzero(discovery.hull))[:MAX_PROPOSALS]
    expected = tuple(extrapolate(proposals, discovery) for discovery in largest)
    if not objects:
        return proposals, expected
    plain = proposals._replace(has_object_motion=np.zeros_like(proposals.hulls))
    return add_discoveries(plain, (*proposals.discoveries, *objects)), expected


def _is_explained(seed: Seed, explained: np.ndarray) -> bool:
    """Return whether most of a seed agrees with the targets of the objects so far."""
    points, targets = thin_out(seed.points), thin_out(seed.targets)
    apart_px = length(sample(explained, points[:, None] / CELL_PX)[0].T - targets)
    return bool((apart_px < AGREE_PX + 0.1 * length(targets - points)).mean() > 0.5)


def _confirm(proposals: Proposals, background: Background, seed: Seed) -> Outline | None:
    if (motion := _fit_motion(proposals, seed)) is None:
        return None
    outline = find_outline(proposals, background, seed.points, motion)
    if outline is not None and outline.mask.sum() > MAX_GROWTH * seed.points.shape[1]:
        points = background.cells.pixels[:, *outline.box][:, outline.mask]
        motion = motion.as_quadratic() if points.shape[1] > CURVED_CELLS else motion
        motion = align(motion, thin_out(points, _FITTED_POINTS), [proposals.pair.features])
        outline = find_outline(proposals, background, points, motion)
    return outline


def _fit_motion(proposals: Proposals, seed: Seed) -> Motion | None:
    """Align a seed's motion to the images. If a remembered motion fails, try the dense matches too."""
    pair = proposals.pair
    points, targets = thin_out(seed.points, _FITTED_POINTS), thin_out(seed.targets, _FITTED_POINTS)
    best, cost = None, np.inf
    if seed.is_remembered:
        blank = to_motion(np.zeros((2, 3)), points)
        terms = (blank.as_quadratic() if seed.points.shape[1] > CURVED_CELLS else blank).terms(points)
        expected = blank._replace(coefficients=np.linalg.lstsq(terms.T, targets.T)[0].T)
        best = align(expected, points, [pair.features])
        cost = mean_cost(pair, points, best) - LEAVING_BONUS * (1 - pair.contains(targets).mean())
        targets = proposals.matches.targets[:, *(points[::-1] / 2).astype(np.intp)]
    if cost < GOOD_COST or (affine := fit_affine(points, targets, 2.0)) is None:
        return best
    motion = align(to_motion(affine, points), points, [pair.features])
    return motion if mean_cost(pair, points, motion) < cost else best
