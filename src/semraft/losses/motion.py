"""The motion model loss: the residual of a parametric motion that is fitted to each segment."""

from typing import Literal

from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.losses import known_flow
from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import SEGMENTS, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelValues, over_refinements
from semraft.ops.motion_models import RIDGE, PlaneModel, model_residuals, model_segments

MIN_PIXELS = 64
"""The smallest segment that gets a model. It gives 128 equations for the 8 parameters of a homography."""
MAX_SEGMENTS = 32
"""The largest number of segments per image that get a model. Larger segments are preferred."""

FitGradient = Literal["through", "stopped"]


@checked_loss
def motion_model(
    flows: Flows,
    segments1: Int64[Tensor, "B H W"],
    mask: Bool[Tensor, "B H W"],
    plane_model: PlaneModel = "homography",
    gradient: FitGradient = "through",
    min_pixels: int = MIN_PIXELS,
    max_segments: int = MAX_SEGMENTS,
    ridge: float = RIDGE,
    gamma: float | None = 0.8,
) -> Loss:
    """Compute the L1 distance in pixels between the flow and a motion model fitted to each segment.

    Planar classes (road, sidewalk, terrain, building, barrier) use `plane_model`. People, vehicles and street
    objects use an affine model. Vegetation and sky have no model. Each model is fitted by least squares to
    the predicted flow of the whole segment. `ops.motion_models` defines the residual of a homography.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        segments1: semraft's class ids of frame 1, or ids from `ops.labels.segment_ids`. A segment is a
            connected region with one id.
        mask: The pixels that count in the loss. The fit uses all pixels.
        plane_model: The model of planar classes.
        gradient: "through" differentiates through the fit, and "stopped" holds the fitted motion fixed.
        min_pixels: The size of the smallest segment that gets a model.
        max_segments: The largest number of segments per image that get a model.
        ridge: The regularization of the least-squares fit.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Examples:
        >>> cars, mask = torch.full((1, 16, 16), 10), torch.ones(1, 16, 16)
        >>> affine = torch.arange(16.0).expand(1, 2, 16, 16) / 4
        >>> semraft.losses.motion_model(affine, cars, mask).item() < 0.01
        True
    """
    pixels = model_segments(segments1, min_pixels, max_segments)
    if restriction := known_flow.CURRENT.get():  # The fit reads whole segments, and must skip their gaps.
        known = restriction.known.flatten()[pixels.pixel]
        pixels = pixels._replace(counts=pixels.counts & known, x=pixels.x * known, y=pixels.y * known)
    counted = mask.flatten()[pixels.pixel] & pixels.counts

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        left = model_residuals(flows, pixels, plane_model, ridge, gradient == "stopped")
        return left.abs().sum(dim=2), counted

    return over_refinements(pixel_loss, flows, gamma)


def _motion_model(
    inputs: TermInputs, *, plane_model: PlaneModel = "homography", fit_gradient: FitGradient = "through"
) -> Loss:
    return motion_model(inputs.flows, inputs.segments1, inputs.acting, plane_model, fit_gradient, gamma=None)


MOTION_MODEL = Term(
    values=_motion_model,
    scalar="motion_model_loss",
    about="residual of a motion model fitted to each segment: homographies for planes, affine for objects",
    source="Sevilla-Lara et al., CVPR 2016; Longuet-Higgins and Prazdny, 1980",
    needs=("labels1",),
    place=SEGMENTS,
    has_fixed_mask=True,
)
